package publish

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestFencedMessagesAreNeverSent(t *testing.T) {
	t.Run("dropped at once", func(t *testing.T) { checkFence(t, false) })
	t.Run("dropped after a write", func(t *testing.T) { checkFence(t, true) })
}

// checkFence publishes behind a closed fence, and reconnects. Without afterWrite, Drop usually finds the message still in the client's buffer.
func checkFence(t *testing.T, afterWrite bool) {
	t.Helper()
	s := startServer(t, nil)
	var closed, refused, reconnected atomic.Bool
	conn := connectWith(t, Config{Name: "test", URL: s.URL(), Fence: func() error {
		if closed.Load() {
			refused.Store(true)
			return errors.New("closed")
		}
		return nil
	}}, Hooks{Reconnected: func() { reconnected.Store(true) }})
	listener := connectWith(t, Config{Name: "listener", URL: s.URL()}, Hooks{})
	received, err := listener.NATS().SubscribeSync("x.>")
	if err != nil {
		t.Fatal(err)
	}
	if err := listener.NATS().Flush(); err != nil {
		t.Fatal(err)
	}

	closed.Store(true)
	if err := conn.PublishMsg(nats.NewMsg("x.fenced")); err != nil {
		t.Fatal(err)
	}
	if afterWrite {
		testkit.Eventually(t, 20*time.Second, refused.Load, "the fence refuses the write")
	}
	conn.Drop()
	closed.Store(false)

	// Until the client notices the closed socket, PublishMsg succeeds, and its message is discarded with the old connection.
	testkit.Eventually(t, 20*time.Second, reconnected.Load, "the connection is back")
	if err := conn.PublishMsg(nats.NewMsg("x.after")); err != nil {
		t.Fatal(err)
	}
	m, err := received.NextMsg(testkit.Patience(20 * time.Second))
	if err != nil || m.Subject != "x.after" {
		t.Fatalf("received %+v, %v", m, err)
	}
}

// Nothing calls Drop if a process is paused outside a session, as a standby may be.
func TestASubscriptionThatTheFenceHasRefusedIsSentAgain(t *testing.T) {
	s := startServer(t, nil)
	refusal := errors.New("paused")
	var refuseNext, namesCause atomic.Bool
	conn := connectWith(t, Config{Name: "test", URL: s.URL(), Fence: func() error {
		if refuseNext.CompareAndSwap(true, false) {
			return refusal
		}
		return nil
	}}, Hooks{Disconnected: func(err error) { namesCause.Store(errors.Is(err, refusal)) }})
	sender := connectWith(t, Config{Name: "sender", URL: s.URL()}, Hooks{})

	refuseNext.Store(true)
	var received atomic.Bool
	if _, err := conn.NATS().Subscribe("x", func(*nats.Msg) { received.Store(true) }); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 10*time.Second, func() bool {
		return sender.PublishMsg(nats.NewMsg("x")) == nil && received.Load()
	}, "the subscription gets a message")
	testkit.Eventually(t, 10*time.Second, namesCause.Load, "the lost connection is reported with the fence's error")
}

func TestDropUnblocksAWrite(t *testing.T) {
	proxy, through := testkit.ProxyURL(t, startServer(t, nil).URL())
	conn := connectWith(t, Config{Name: "test", URL: through, WriteTimeout: time.Minute}, Hooks{})
	proxy.Pause()
	failed := make(chan error)
	go func() {
		var err error
		for err == nil {
			err = conn.PublishMsg(&nats.Msg{Subject: "x", Data: make([]byte, 512<<10)})
		}
		failed <- err
	}()
	select {
	case err := <-failed:
		t.Fatalf("publish to a silent server: %v", err)
	case <-time.After(500 * time.Millisecond): // all buffers are full
	}
	go conn.Drop()
	select {
	case <-failed:
	case <-time.After(min(testkit.Patience(10*time.Second), 45*time.Second)): // before WriteTimeout ends it
		t.Fatal("the write still blocks")
	}
}
