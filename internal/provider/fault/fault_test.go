package fault

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/baokms/baokms/internal/testutil/goldentest"
)

// The classes and codes are a public contract (docs/design/kms-service.md and
// docs/troubleshoot.md). This test repeats them to catch accidental changes.
func TestCauseClassesAndCodes(t *testing.T) {
	want := map[Cause]struct {
		class Class
		code  codes.Code
	}{
		Unknown:             {"unknown", codes.Internal},
		FieldInvalid:        {"protocol_limit", codes.InvalidArgument},
		ConcurrencyLimited:  {"concurrency_limit", codes.ResourceExhausted},
		KeyIDMalformed:      {"key_id_malformed", codes.InvalidArgument},
		KeyIDUnknown:        {"key_id_unknown", codes.NotFound},
		KeyIDRetired:        {"key_id_unknown", codes.NotFound},
		AnnotationsMissing:  {"aad_missing", codes.InvalidArgument},
		AnnotationsInvalid:  {"annotation_invalid", codes.InvalidArgument},
		AnnotationsMismatch: {"aad_mismatch", codes.InvalidArgument},
		DiscoveryFailed:     {"key_metadata_refresh_failed", codes.Unavailable},
		NotHealthy:          {"status_stale", codes.FailedPrecondition},
		CiphertextRejected:  {"aad_mismatch", codes.InvalidArgument},
		VersionBlocked:      {"status_stale", codes.FailedPrecondition},
		RequestRejected:     {"unknown", codes.Internal},
		KeyUnsupported:      {"transit_key_missing", codes.NotFound},
		KeyUnverified:       {"transit_key_missing", codes.Unavailable},
		KeyMissing:          {"transit_key_missing", codes.NotFound},
		PolicyDenied:        {"transit_policy_denied", codes.PermissionDenied},
		RetryRejected:       {"auth_failed", codes.PermissionDenied},
		Unauthenticated:     {"auth_failed", codes.Unauthenticated},
		LoginRejected:       {"auth_failed", codes.Unauthenticated},
		RecoveryDelayed:     {"auth_failed", codes.Unauthenticated},
		DenialDelayed:       {"transit_policy_denied", codes.Unauthenticated},
		RateLimited:         {"openbao_rate_limited", codes.ResourceExhausted},
		Sealed:              {"openbao_sealed", codes.Unavailable},
		Unavailable:         {"openbao_unavailable", codes.Unavailable},
		ResponseInvalid:     {"openbao_unavailable", codes.Unavailable},
		TLSFailed:           {"openbao_tls_failed", codes.Unavailable},
		DNSFailed:           {"openbao_dns_failed", codes.Unavailable},
		ConnectionFailed:    {"openbao_connection_failed", codes.Unavailable},
		TimedOut:            {"timeout", codes.Unavailable},
		BreakerOpen:         {"openbao_unavailable", codes.Unavailable},
		ResponseOverLimit:   {"protocol_limit", codes.Internal},
		KeyChanged:          {"status_stale", codes.Unavailable},
		TPMFailed:           {"tpm_failed", codes.Unavailable},
		Panicked:            {"panic", codes.Internal},
		Canceled:            {"canceled", codes.Canceled},
		DeadlineExceeded:    {"timeout", codes.DeadlineExceeded},
	}
	for c := range causeCount {
		if c == None {
			continue
		}
		w, listed := want[c]
		if !listed {
			t.Errorf("cause %d (%s) is not in this test", c, c.Text())
			continue
		}
		if c.Class() != w.class || c.Code() != w.code {
			t.Errorf("cause %d (%s) has class %s and code %v, want %s and %v", c, c.Text(), c.Class(), c.Code(), w.class, w.code)
		}
	}
	if len(want) != int(causeCount)-1 {
		t.Errorf("this test lists %d causes, the table has %d", len(want), causeCount-1)
	}
}

func TestNoneMapsToOK(t *testing.T) {
	if None.Class() != ClassNone || None.Code() != codes.OK || None.Text() != "" {
		t.Errorf("None is %q %v %q, want a success", None.Class(), None.Code(), None.Text())
	}
}

func TestCauseMessages(t *testing.T) {
	for c := range causeCount {
		text := c.Text()
		if c == None {
			continue
		}
		if text == "" || strings.TrimSpace(text) != text || strings.ContainsAny(text, "\n%") || strings.HasSuffix(text, ".") {
			t.Errorf("cause %d has text %q, want one trimmed line without format verbs or a final period", c, text)
		}
	}
	var messages strings.Builder
	for c := range causeCount {
		if c != None {
			fmt.Fprintln(&messages, c.Public())
		}
	}
	goldentest.Check(t, "testdata/public-messages.golden", messages.String())
	// Callers must not be able to distinguish a panic from other internal errors.
	if Panicked.Text() != Unknown.Text() {
		t.Errorf("Panicked.Text() = %q, want %q", Panicked.Text(), Unknown.Text())
	}
}

func TestOutOfRangeCauseIsUnknown(t *testing.T) {
	for _, c := range []Cause{-1, causeCount, 1 << 20} {
		if c.Class() != ClassUnknown || c.Code() != codes.Internal || c.Text() != Unknown.Text() {
			t.Errorf("cause %d is %s %v, want unknown Internal", c, c.Class(), c.Code())
		}
	}
}

// The expected list is from "Error classes" in docs/troubleshoot.md.
func TestClasses(t *testing.T) {
	want := strings.Fields(`openbao_unavailable openbao_tls_failed openbao_dns_failed openbao_connection_failed
		openbao_sealed openbao_rate_limited auth_failed transit_key_missing transit_policy_denied key_id_unknown
		key_id_malformed key_metadata_refresh_failed aad_missing aad_mismatch annotation_invalid status_stale
		protocol_limit concurrency_limit tpm_failed timeout canceled panic unknown`)
	var got []string
	for _, class := range Classes() {
		got = append(got, string(class))
	}
	slices.Sort(want)
	slices.Sort(got)
	if got = slices.Compact(got); !slices.Equal(got, want) {
		t.Errorf("Classes() = %v, want %v", got, want)
	}
}

func TestCauseOf(t *testing.T) {
	sealed := New(Sealed, "encrypt", "", "")
	cases := []struct {
		name string
		err  error
		want Cause
	}{
		{"nil", nil, None},
		{"plain", errors.New("x"), Unknown},
		{"fault", sealed, Sealed},
		{"wrapped fault", fmt.Errorf("probe: %w", sealed), Sealed},
		{"outermost fault", Wrap(DiscoveryFailed, "discover", sealed), DiscoveryFailed},
		{"canceled", context.Canceled, Canceled},
		{"deadline", fmt.Errorf("x: %w", context.DeadlineExceeded), DeadlineExceeded},
		{"fault wrapping a cancellation", Wrap(ConnectionFailed, "encrypt", context.Canceled), Canceled},
		{"fault wrapping an expired deadline", Wrap(ConnectionFailed, "encrypt", context.DeadlineExceeded), DeadlineExceeded},
		{"internal timeout", New(TimedOut, "encrypt", "after 2s", ""), TimedOut},
		{"zero fault", &Error{}, Unknown},
	}
	for _, c := range cases {
		if got := CauseOf(c.err); got != c.want {
			t.Errorf("%s: CauseOf = %d (%s), want %d (%s)", c.name, got, got.Text(), c.want, c.want.Text())
		}
		if got := ClassOf(c.err); got != c.want.Class() {
			t.Errorf("%s: ClassOf = %s, want %s", c.name, got, c.want.Class())
		}
	}
}

func TestErrorFormat(t *testing.T) {
	cases := []struct {
		err  *Error
		want string
	}{
		{&Error{Cause: Sealed}, Sealed.Text()},
		{New(Sealed, "encrypt", "", ""), "encrypt: " + Sealed.Text()},
		{New(Sealed, "encrypt", "detail", "next step"), "encrypt: " + Sealed.Text() + ": detail; next step"},
		{&Error{Cause: Sealed, Op: "encrypt", HTTPStatus: 503}, "encrypt: " + Sealed.Text() + " (HTTP 503)"},
		{
			Wrap(ConnectionFailed, "encrypt", &url.Error{Op: "Post", URL: "https://bao/v1/canary", Err: errors.New("canary")}),
			"encrypt: " + ConnectionFailed.Text(),
		},
	}
	for _, c := range cases {
		if got := c.err.Error(); got != c.want {
			t.Errorf("Error = %q, want %q", got, c.want)
		}
	}
	cause := errors.New("x")
	if !errors.Is(Wrap(Sealed, "encrypt", cause), cause) {
		t.Error("errors.Is does not match the wrapped error")
	}
}
