package config

import (
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/baokms/baokms/internal/identity"
)

// stringFormat is a validation rule for a string field.
type stringFormat struct {
	// check returns the problem with a non-empty value, or "" if the value is valid.
	check func(string) string
	// fix is the remedy for an invalid value.
	fix string
}

var (
	identityValue = stringFormat{checkName, "use a value without control characters or surrounding whitespace"}
	namespacePath = stringFormat{checkNamespace, "use a relative path such as team or team/project, or leave it empty"}
	filePath      = stringFormat{checkPath, "use a normalized absolute path"}
	socketPath    = stringFormat{checkSocket, "use a normalized absolute path of at most 107 bytes"}
	groupName     = stringFormat{checkGroup, "use a group name or a decimal group ID"}
	hostPort      = stringFormat{checkListener, "use host:port, for example 127.0.0.1:8081"}
	openBaoURL    = stringFormat{checkAddress, "use the form https://host:port"}
	tokenURL      = stringFormat{checkTokenURL, "specify the issuer's token endpoint as https://host/path"}
	scopeToken    = stringFormat{checkScope, "list each scope separately, without spaces"}
	hostName      = stringFormat{checkServerName, "use the DNS name or IP address in OpenBao's certificate, without a port"}
	transitMount  = stringFormat{checkTransitMount, "use the mount path of the Transit engine, for example transit"}
	authMount     = stringFormat{checkAuthMount, "use the mount path of the auth method including the auth/ prefix, for example auth/jwt"}
	keyName       = stringFormat{checkKeyName, "use only letters, digits, _, - and ., and do not start or end with - or ."}
	mountAccessor = stringFormat{checkMountAccessor, "use the accessor that bao secrets list shows, for example transit_1a2b3c4d"}
	creationTime  = stringFormat{checkCreationTime, `use the value that doctor prints, for example "2026-01-02T03:04:05Z"`}
	incidentName  = stringFormat{checkIncident, "use an incident ID of at most 64 letters, digits and . _ : -"}
)

// checkName validates a key_id component, or a string that is sent to OpenBao verbatim
// (docs/design/identity.md).
func checkName(v string) string {
	if err := identity.CheckValue(v); err != nil {
		return err.Error()
	}
	return ""
}

func checkNamespace(v string) string {
	if problem := checkName(v); problem != "" {
		return problem
	}
	return checkSegments(v)
}

// checkSegments validates a slash-separated OpenBao path.
func checkSegments(v string) string {
	switch {
	case strings.HasPrefix(v, "/"):
		return "begins with a slash"
	case strings.HasSuffix(v, "/"):
		return "ends with a slash"
	}
	for s := range strings.SplitSeq(v, "/") {
		switch s {
		case "":
			return "has an empty segment"
		case ".", "..":
			return "has a dot segment"
		}
	}
	return ""
}

// mountCharacters matches characters that need no URL escaping and are not special in a policy
// path, where + and a trailing * are wildcards.
var mountCharacters = regexp.MustCompile(`^[A-Za-z0-9._~/-]+$`)

func checkMount(v string) string {
	if problem := checkSegments(v); problem != "" {
		return problem
	}
	if !mountCharacters.MatchString(v) {
		return "has a character other than letters, digits, . _ ~ - and /"
	}
	return ""
}

func checkAuthMount(v string) string {
	if problem := checkMount(v); problem != "" {
		return problem
	}
	if !strings.HasPrefix(v, "auth/") {
		return "does not begin with auth/"
	}
	return ""
}

// reservedMounts are the paths of OpenBao's built-in mounts.
var reservedMounts = map[string]bool{"auth": true, "sys": true, "identity": true, "cubbyhole": true}

func checkTransitMount(v string) string {
	if problem := checkMount(v); problem != "" {
		return problem
	}
	if first, _, _ := strings.Cut(v, "/"); reservedMounts[first] {
		return "begins with a path reserved by OpenBao"
	}
	return ""
}

var mountAccessorSyntax = regexp.MustCompile(`^transit_[0-9a-f]{8,64}$`)

// IsMountAccessor reports whether v has the format of a Transit mount's accessor.
func IsMountAccessor(v string) bool { return mountAccessorSyntax.MatchString(v) }

func checkMountAccessor(v string) string {
	if !IsMountAccessor(v) {
		return "is not the accessor of a Transit mount"
	}
	return ""
}

func checkCreationTime(v string) string {
	if t, err := time.Parse(time.RFC3339, v); err != nil || t.Format(time.RFC3339) != strings.Replace(v, "+00:00", "Z", 1) {
		return "is not an RFC 3339 time in whole seconds"
	}
	return ""
}

var keyNameSyntax = regexp.MustCompile(`^[A-Za-z0-9_]([A-Za-z0-9._-]*[A-Za-z0-9_])?$`)

func checkKeyName(v string) string {
	if len(v) > 255 {
		return "is longer than 255 bytes"
	}
	if !keyNameSyntax.MatchString(v) {
		return "is not a valid Transit key name"
	}
	return ""
}

var incidentSyntax = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._:-]*$`)

func checkIncident(v string) string {
	if len(v) > 64 {
		return "is longer than 64 bytes"
	}
	if !incidentSyntax.MatchString(v) {
		return "has a character other than letters, digits, . _ : and -"
	}
	return ""
}

func checkPath(v string) string {
	switch {
	case identity.CheckValue(v) != nil:
		return checkName(v)
	case !filepath.IsAbs(v):
		return "is not an absolute path"
	case filepath.Clean(v) != v:
		return "contains repeated slashes, dot segments or a trailing slash"
	case v == "/":
		return "is a directory, not a file"
	}
	return ""
}

var groupSyntax = regexp.MustCompile(`^([0-9]{1,10}|[A-Za-z_][A-Za-z0-9_.-]{0,63}\$?)$`)

// checkGroup accepts a GID, or a group name that shadow-utils or a directory service can create.
func checkGroup(v string) string {
	if !groupSyntax.MatchString(v) {
		return "is neither a group name nor a decimal group ID"
	}
	if !digits.MatchString(v) {
		return ""
	}
	const maxGID = 1<<32 - 2 // chown interprets 1<<32 - 1 as "leave unchanged"
	switch id, _ := strconv.ParseUint(v, 10, 64); {
	case id > maxGID:
		return "exceeds the maximum group ID, 4294967294"
	case strconv.FormatUint(id, 10) != v:
		return "has a leading zero and could be interpreted as octal"
	}
	return ""
}

func checkSocket(v string) string {
	switch {
	case strings.HasPrefix(v, "@"):
		return "is an abstract socket, which is accessible to every user on the node"
	case len(v) > 107:
		return "exceeds the 107-byte limit for Unix socket paths"
	}
	return checkPath(v)
}

func checkListener(v string) string {
	host, port, err := net.SplitHostPort(v)
	if err != nil {
		return "is not host:port"
	}
	if _, ok := parsePort(port); !ok {
		return "must have a port between 0 and 65535"
	}
	if host != "" && !isHost(host) {
		return "has a host that is neither an IP address nor a host name"
	}
	return ""
}

// parsePort parses a decimal port without a sign or leading zeros.
func parsePort(v string) (n uint64, ok bool) {
	n, err := strconv.ParseUint(v, 10, 16)
	return n, err == nil && strconv.FormatUint(n, 10) == v
}

var hostSyntax = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$`)

// isHost reports whether v is a host name or an IP address without brackets.
func isHost(v string) bool {
	if _, err := netip.ParseAddr(v); err == nil {
		return true
	}
	return len(v) <= 253 && hostSyntax.MatchString(v) && !strings.Contains(v, "..")
}

func checkServerName(v string) string {
	if !isHost(v) || strings.Contains(v, "%") {
		return "is neither a host name nor an IP address"
	}
	return ""
}

func checkAddress(v string) string {
	u, err := url.Parse(v)
	switch {
	case err != nil:
		return "is not a URL"
	case u.Scheme != "https" && u.Scheme != "http":
		return "does not begin with https://"
	case u.Opaque != "":
		return "is not a URL"
	case u.User != nil:
		return "must not contain a username or password"
	case u.RawQuery != "" || u.ForceQuery || u.Fragment != "" || strings.HasSuffix(v, "#"):
		return "must not contain a query or fragment"
	case u.Path != "":
		return "must not contain a path"
	case !isHost(u.Hostname()):
		return "has a missing or invalid host"
	}
	if port, found := cutPort(u.Host); found {
		if n, ok := parsePort(port); !ok || n == 0 {
			return "must have a port between 1 and 65535"
		}
	}
	return ""
}

// checkTokenURL allows a path and a query, which some issuers require.
func checkTokenURL(v string) string {
	u, err := url.Parse(v)
	switch {
	case err != nil || u.Opaque != "" || !isHost(u.Hostname()):
		return "is not a URL with a host"
	case u.Scheme != "https":
		return "does not begin with https://"
	case u.User != nil:
		return "must not contain a username or password"
	case u.Fragment != "":
		return "must not contain a fragment"
	}
	return ""
}

var scopeSyntax = regexp.MustCompile(`^[!#-[\]-~]+$`) // RFC 6749, 3.3

func checkScope(v string) string {
	if !scopeSyntax.MatchString(v) {
		return "is not a valid OAuth 2.0 scope"
	}
	return ""
}

// cutPort returns the port of a URL host, and whether the port separator is present.
func cutPort(host string) (port string, found bool) {
	_, port, found = strings.Cut(host[strings.LastIndexByte(host, ']')+1:], ":")
	return port, found
}

// isPlainHTTP reports whether address uses plain HTTP and, if so, whether its host is a loopback IP
// address. Host names do not qualify, because they can resolve to any address.
func isPlainHTTP(address string) (plain, loopback bool) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" {
		return false, false
	}
	ip, err := netip.ParseAddr(u.Hostname())
	return true, err == nil && ip.IsLoopback()
}
