package snapshot

import (
	"crypto/x509"
	"errors"
	"net"
	"net/url"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestFirstRequestWaitsOnlyForConnectionOrLeader(t *testing.T) {
	refused := &url.Error{Err: &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}}
	untrusted := &url.Error{Err: x509.UnknownAuthorityError{}}
	for name, c := range map[string]struct {
		failure  error
		duration time.Duration
		want     error
	}{
		"late network policy":   {refused, 30 * time.Second, nil},
		"election":              {errNoLeader, 30 * time.Second, nil},
		"wrong address":         {refused, time.Hour, refused},
		"untrusted certificate": {untrusted, time.Millisecond, untrusted},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := retryFirstRequest(t.Context(), func() error {
				if time.Since(start) < c.duration {
					return c.failure
				}
				return nil
			})
			if !errors.Is(err, c.want) {
				t.Errorf("%s: got error %v, want %v", name, err, c.want)
			}
		})
	}
}
