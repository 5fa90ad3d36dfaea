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
	s := startServer(t, nil)
	var closed atomic.Bool
	conn := connectWith(t, Config{Name: "test", URL: s.URL(), Fence: func() error {
		if closed.Load() {
			return errors.New("closed")
		}
		return nil
	}}, Hooks{})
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
	conn.Drop()
	closed.Store(false)
	testkit.Eventually(t, 20*time.Second, func() bool { return conn.PublishMsg(nats.NewMsg("x.after")) == nil }, "the connection is back")
	m, err := received.NextMsg(testkit.Patience(20 * time.Second))
	if err != nil || m.Subject != "x.after" {
		t.Fatalf("received %+v, %v", m, err)
	}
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
