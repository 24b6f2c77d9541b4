package encryptionconfig

import (
	"slices"
	"strconv"
	"strings"
)

const noResourcesFix = "list the resources to encrypt, for example secrets"

// CheckResources returns the first reason for kube-apiserver to reject names as the resources of a
// rule, or nil. The result has no location.
func CheckResources(names []string) *Error {
	if len(names) == 0 {
		return &Error{Text: "is empty", Fix: noResourcesFix}
	}
	for i, name := range names {
		if problem := checkResource(name, names[:i]); problem != nil {
			return problem
		}
	}
	return nil
}

// nonRESTResources are stored in etcd but have no REST API, so they cannot be encrypted.
var nonRESTResources = []string{"apiserveripinfo", "serviceipallocations", "servicenodeportallocations"}

// checkResource checks a name that follows earlier in one list. The list is the subject of the
// result's Text.
func checkResource(name string, earlier []string) *Error {
	resource := ParseResource(name)
	overlaps := func(otherName string) bool {
		other := ParseResource(otherName)
		return resource.Matches(other) || other.Matches(resource)
	}
	switch {
	case name != strings.ToLower(name):
		return &Error{Text: "contains a name with capital letters", Fix: "use lowercase plural names, such as configmaps"}
	case name == Wildcard:
		return &Error{Text: "contains a bare *", Fix: "use *. for the core group, or *.* for all resources"}
	case resource.Group == Wildcard && resource.Name != Wildcard:
		return &Error{Text: "combines a resource name with a wildcard group", Fix: "specify the API group"}
	case resource.Group == "events.k8s.io", resource.Group == "extensions", slices.Contains(nonRESTResources, name):
		return &Error{
			Text: "contains a resource that the API server rejects",
			Fix:  "replace events.k8s.io entries with events and extensions with the current group; remove resources without a REST API",
		}
	case slices.ContainsFunc(earlier, overlaps):
		return &Error{Text: "contains overlapping entries", Fix: "remove the redundant entry"}
	}
	return nil
}

// CheckKMSName returns the reason for kube-apiserver to reject a nonempty name for a KMS v2
// provider, or nil. The result has no location.
func CheckKMSName(name string) *Error {
	if strings.Contains(name, ":") {
		return &Error{Text: "contains a colon, which the API server rejects", Fix: "remove the colon"}
	}
	return nil
}

// FormatGroupName returns the name of a KMS provider in its nth resource group, starting at 1. The API
// server rejects a repeated name, but accepts several names for one socket.
func FormatGroupName(providerName string, n int) string {
	if n == 1 {
		return providerName
	}
	return providerName + "-" + strconv.Itoa(n)
}

// IsGroupName reports whether name is a result of FormatGroupName for providerName.
func IsGroupName(name, providerName string) bool {
	n, _ := strconv.Atoi(strings.TrimPrefix(name, providerName+"-"))
	return name == FormatGroupName(providerName, max(n, 1))
}
