// Package inprocess runs a bridge with a slot in the test's own process, so that the test can read its errors and its status. Package env
// runs the built program instead.
package inprocess

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Bridge is a running bridge.
type Bridge struct {
	Cancel context.CancelFunc
	Done   chan error // receives the result of Run

	relay *service.Service
}

// Start runs a bridge until the test ends.
func Start(t *testing.T, cfg *config.Config) *Bridge {
	t.Helper()
	return StartWithLogHook(t, cfg, func(string) {})
}

// StartWithLogHook starts a bridge that calls onMessage before it writes a log message, and waits until onMessage returns.
func StartWithLogHook(t *testing.T, cfg *config.Config, onMessage func(message string)) *Bridge {
	t.Helper()
	output := &testOutput{to: t.Output()}
	t.Cleanup(output.discard)
	log := slog.NewTextHandler(output, &slog.HandlerOptions{Level: slog.LevelDebug})
	b, err := service.New(cfg, slog.New(logHook{log, onMessage}))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &Bridge{Cancel: cancel, Done: make(chan error, 1), relay: b}
	go func() { r.Done <- b.Run(ctx) }()
	t.Cleanup(cancel)
	return r
}

// testOutput passes a log on until discard is called. A bridge may still be stopping when its test has ended, and t.Output then panics.
type testOutput struct {
	mu sync.Mutex
	to io.Writer
}

func (o *testOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.to.Write(p)
}

func (o *testOutput) discard() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.to = io.Discard
}

// logHook is a slog.Handler that calls onMessage before it writes a record.
type logHook struct {
	slog.Handler
	onMessage func(message string)
}

func (h logHook) Handle(ctx context.Context, r slog.Record) error {
	h.onMessage(r.Message)
	return h.Handler.Handle(ctx, r)
}

func (h logHook) WithAttrs(attrs []slog.Attr) slog.Handler {
	return logHook{h.Handler.WithAttrs(attrs), h.onMessage}
}

// StandsBy reports whether another instance holds the slot.
func (b *Bridge) StandsBy() bool { return b.relay.Status().Bridge.Role == "standby" }

// Restriction returns the reason of the restriction with a name, or "" if the bridge does not report it.
func (b *Bridge) Restriction(name string) string {
	for _, p := range b.relay.Status().Bridge.Degraded {
		if p.What == name {
			return p.Why
		}
	}
	return ""
}

// End stops the bridge and returns its error.
func (b *Bridge) End(t *testing.T) error {
	t.Helper()
	b.Cancel()
	return b.Wait(t, 20*time.Second)
}

// Stop ends the bridge, and fails the test unless that is a clean stop.
func (b *Bridge) Stop(t *testing.T) {
	t.Helper()
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

// Wait waits until the bridge ends, and returns its error.
func (b *Bridge) Wait(t *testing.T, timeout time.Duration) error {
	t.Helper()
	select {
	case err := <-b.Done:
		b.Done <- err
		return err
	case <-time.After(testkit.Patience(timeout)):
		t.Fatal("the bridge does not end")
		return nil
	}
}

// Ended reports whether the bridge has ended.
func (b *Bridge) Ended() bool {
	select {
	case err := <-b.Done:
		b.Done <- err
		return true
	default:
		return false
	}
}

// Eventually is testkit.Eventually for a condition that needs a running bridge. The test fails as soon as the bridge has ended without it.
func (b *Bridge) Eventually(t *testing.T, timeout time.Duration, condition func() bool, what string) {
	t.Helper()
	testkit.Eventually(t, timeout, func() bool {
		ended := b.Ended()
		if condition() {
			return true
		}
		if ended {
			t.Fatalf("the bridge has ended before %s: %v", what, b.End(t))
		}
		return false
	}, "%s", what)
}

// WantExit waits until the bridge ends, and checks the exit code, the error, and that the hint names tidegate recover.
func WantExit(t *testing.T, b *Bridge, within time.Duration, code int, wantText ...string) {
	t.Helper()
	began := time.Now()
	err := b.Wait(t, within)
	t.Logf("after %s: %v", time.Since(began).Round(time.Millisecond), err)
	t.Log(exitcode.Hint(err))
	if exitcode.Code(err) != code || !strings.Contains(exitcode.Hint(err), "tidegate recover") {
		t.Fatalf("ended with exit %d and hint %q, want %d", exitcode.Code(err), exitcode.Hint(err), code)
	}
	for _, text := range wantText {
		if !strings.Contains(err.Error(), text) {
			t.Fatalf("the error does not contain %q", text)
		}
	}
}

// StartPaused starts a bridge, and returns when it is about to log a message for the first time. It goes on when resume is called.
func StartPaused(t *testing.T, cfg *config.Config, at string) (b *Bridge, resume func()) {
	t.Helper()
	reached := make(chan struct{})
	resumed := make(chan struct{})
	pause := sync.OnceFunc(func() {
		close(reached)
		<-resumed
	})
	b = StartWithLogHook(t, cfg, func(message string) {
		if message == at {
			pause()
		}
	})
	select {
	case <-reached:
	case err := <-b.Done:
		t.Fatalf("the bridge has ended before %q: %v", at, err)
	case <-time.After(testkit.Patience(time.Minute)):
		t.Fatalf("the bridge does not log %q", at)
	}
	return b, func() { close(resumed) }
}
