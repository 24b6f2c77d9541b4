package doctor

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/baokms/baokms/api/report"
	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/health"
)

// Reason codes of the EncryptionConfiguration checks.
const (
	reasonEncryptionUnreadable = "encryption_config_unreadable"
	reasonEncryptionInvalid    = "encryption_config_invalid"
	reasonProviderMissing      = "provider_missing"
	reasonKMSv1                = "kms_v1"
	reasonEndpointDiffers      = "endpoint_differs"
	reasonNameDiffers          = "name_differs"
	reasonNotFirst             = "provider_not_first"
	reasonSecretsNotCovered    = "secrets_not_covered"
	reasonIdentityFirst        = "identity_first"
	reasonIdentityLast         = "identity_fallback"
)

// readEncryptionConfig reads the file at path, or standard input if path is "-". Standard input
// lets a root shell pass a root-only file to an unprivileged command. On failure it returns nil and
// a failed check.
func readEncryptionConfig(path string) (*encryptionconfig.Config, report.Check) {
	in, err := openInput(path)
	if err != nil {
		return nil, diagnoseEncryptionConfigError(err)
	}
	defer in.Close()
	data, err := io.ReadAll(in)
	if err != nil {
		return nil, diagnoseEncryptionConfigError(err)
	}
	c, err := encryptionconfig.Parse(data)
	if invalid, ok := errors.AsType[*encryptionconfig.Error](err); ok {
		return nil, newFailure(reasonEncryptionInvalid, "the EncryptionConfiguration is invalid: "+invalid.Cause(), invalid.Fix)
	}
	return c, report.Check{}
}

// openInput opens the file at path, or standard input if path is "-".
func openInput(path string) (io.ReadCloser, error) {
	if path == "-" {
		return io.NopCloser(os.Stdin), nil
	}
	return os.Open(path)
}

func diagnoseEncryptionConfigError(err error) report.Check {
	if errors.Is(err, fs.ErrPermission) {
		return newFailure(reasonEncryptionUnreadable, "the EncryptionConfiguration cannot be read by "+currentUser(),
			"redirect the file from a root shell: runuser -u openbao-kms -- bao-kms-provider doctor "+
				"--encryption-config - < FILE")
	}
	if pathError, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathError.Err
	}
	return newFailure(reasonEncryptionUnreadable, "the EncryptionConfiguration cannot be read: "+err.Error(),
		"pass the path from kube-apiserver's --encryption-provider-config flag, or - for standard input")
}

// messageNotRequested is the skip message of both checks when no file is specified.
const messageNotRequested = "not requested: pass --encryption-config"

// checkEncryptionProvider checks that the API server would use this provider, in particular to
// encrypt Secrets.
func checkEncryptionProvider(_ context.Context, e *checkEnv) report.Check {
	if e.opts.EncryptionConfig == "" {
		return newSkip(messageNotRequested)
	}
	c, readFailure := readEncryptionConfig(e.opts.EncryptionConfig)
	if c == nil {
		return readFailure
	}
	e.encryption = c
	socket, name := e.config.Server.SocketPath, e.config.Transit.KeyIDScope.ProviderName
	isThisProvider := func(p encryptionconfig.Provider) bool { return p.IsKMS() && isSameSocket(p.SocketPath, socket) }
	all := c.Providers()
	// The provider has one entry in each of its resource groups.
	entries := slices.DeleteFunc(slices.Clone(all), func(p encryptionconfig.Provider) bool { return !isThisProvider(p) })
	if len(entries) == 0 {
		if slices.ContainsFunc(all, func(p encryptionconfig.Provider) bool { return p.IsKMS() && p.Name == name }) {
			return newFailure(reasonEndpointDiffers, "the kms entry with this provider's name has a different endpoint",
				"set its endpoint to unix:// followed by the exact value of server.socketPath")
		}
		return newFailure(reasonProviderMissing, "no kms entry in the EncryptionConfiguration uses server.socketPath as its endpoint",
			"run 'kubectl baokms init' with this file as --migrate-from to generate the sequence of "+
				"files that adds this provider")
	}
	forSecrets := c.ProvidersFor(encryptionconfig.Resource{Name: "secrets"})
	switch first := slices.IndexFunc(forSecrets, isThisProvider); {
	case slices.ContainsFunc(entries, func(p encryptionconfig.Provider) bool { return p.Type != encryptionconfig.KMSv2 }):
		return newFailure(reasonKMSv1, "the kms entry for this provider does not use apiVersion v2, the only supported version",
			"set apiVersion: v2 in the entry")
	case !slices.ContainsFunc(entries, func(p encryptionconfig.Provider) bool { return encryptionconfig.IsGroupName(p.Name, name) }):
		return newWarning(reasonNameDiffers, "the name of the kms entry for this provider differs from transit.keyIdScope.providerName",
			"use the same name on every node, and never change it while objects written under that name exist")
	case first < 0:
		return newWarning(reasonSecretsNotCovered, "this provider is not used for secrets",
			"add secrets to the resources list for this provider")
	case first > 0 && !isIdentity(forSecrets[0]): // encryptionconfig.identity reports a leading identity provider.
		return newWarning(reasonNotFirst, "another provider is listed first, so this provider only decrypts secrets",
			"once every API server uses this file, list this provider first on every node, then rewrite the objects")
	}
	return newPass("the file lists this provider for secrets")
}

// isSameSocket reports whether two paths refer to the same socket, directly or through a link.
func isSameSocket(a, b string) bool {
	infoA, _ := os.Stat(a)
	infoB, _ := os.Stat(b)
	return a == b || os.SameFile(infoA, infoB)
}

func isIdentity(p encryptionconfig.Provider) bool { return p.Type == encryptionconfig.Identity }

// checkEncryptionIdentity reports resources that may be stored unencrypted in etcd. A resource
// whose only provider is identity is considered intentionally unencrypted, except for Secrets.
func checkEncryptionIdentity(_ context.Context, e *checkEnv) report.Check {
	switch {
	case e.opts.EncryptionConfig == "":
		return newSkip(messageNotRequested)
	case e.encryption == nil:
		return newSkipBlockedBy(encryptionKMS)
	case len(e.encryption.ProvidersFor(encryptionconfig.Resource{Name: "secrets"})) == 0:
		return health.Finding{Check: health.CheckAPIServerWrites, Reason: health.ReasonSecretsOmitted, Result: report.Fail}.AsCheck(health.TransitKey{})
	}
	resources := []string{"secrets"}
	for _, rule := range e.encryption.Rules {
		resources = append(resources, rule.Resources...)
	}
	slices.Sort(resources)
	var first, fallback []string
	for _, r := range slices.Compact(resources) {
		list := e.encryption.ProvidersFor(encryptionconfig.ParseResource(r))
		switch index := slices.IndexFunc(list, isIdentity); {
		case index > 0:
			fallback = append(fallback, r)
		case index == 0 && (len(list) > 1 || r == "secrets"):
			first = append(first, r)
		}
	}
	switch {
	case first != nil:
		return newFailure(reasonIdentityFirst, "identity comes first, so new objects are written in plaintext: "+strings.Join(first, ", "),
			"once every API server uses this file, list the kms provider first on every node, then rewrite the objects")
	case fallback != nil:
		return newWarning(reasonIdentityLast,
			"identity is still enabled as a fallback for reading plaintext: "+strings.Join(fallback, ", "),
			"after all objects have been rewritten, remove identity on every node")
	}
	return newPass("the file does not list identity for any encrypted resource")
}
