package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/baokms/baokms/internal/testutil/poll"
)

// backgroundLoad continuously creates and verifies Secrets. Any error fails the test.
type backgroundLoad struct {
	f      *managerFixture
	cancel context.CancelFunc
	wg     sync.WaitGroup

	// mu is held during each request and while the load is paused.
	mu             sync.Mutex
	written, reads int
}

// startLoad sends ten requests per second. Every twentieth request is a write.
func (f *managerFixture) startLoad() *backgroundLoad {
	ctx, cancel := context.WithCancel(f.t.Context())
	l := &backgroundLoad{f: f, cancel: cancel}
	l.wg.Go(func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				l.sendRequest(i%20 == 0)
			}
		}
	})
	f.t.Cleanup(l.stop)
	return l
}

// sendRequest creates a Secret if write is true, and otherwise verifies a random existing one.
func (l *backgroundLoad) sendRequest(write bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var err error
	switch {
	case write:
		if err = l.f.apiNode.CreateSecret(loadSecretName(l.written)); err == nil {
			l.written++
		}
	case l.written > 0:
		l.reads++
		err = l.f.apiNode.VerifySecret(loadSecretName(rand.IntN(l.written)))
	}
	if err != nil && l.f.t.Context().Err() == nil {
		l.f.t.Errorf("background load: %v", err)
	}
}

func loadSecretName(i int) string { return fmt.Sprintf("load-%d", i) }

// whilePaused calls fn with no request in flight.
func (l *backgroundLoad) whilePaused(fn func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fn()
}

func (l *backgroundLoad) stop() {
	l.cancel()
	l.wg.Wait()
}

// counts returns the number of writes and reads so far.
func (l *backgroundLoad) counts() (written, reads int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.written, l.reads
}

// stopAndVerify stops the load and verifies every Secret that it created.
func (l *backgroundLoad) stopAndVerify() {
	l.f.t.Helper()
	l.stop()
	for i := range l.written {
		l.f.apiNode.MustVerifySecret(loadSecretName(i))
	}
	l.f.t.Logf("background load: %d writes, %d reads", l.written, l.reads)
}

// waitForReads waits until the background load has completed the given number of further reads.
func (f *managerFixture) waitForReads(reads int) {
	f.t.Helper()
	_, from := f.load.counts()
	poll.UntilSuccess(f.t, "background reads", func() error {
		if _, now := f.load.counts(); now < from+reads {
			return fmt.Errorf("completed %d of %d reads", now-from, reads)
		}
		return nil
	})
}
