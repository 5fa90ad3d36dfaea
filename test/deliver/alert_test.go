package deliver_test

import (
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit/chat"
)

func TestLossReachesTheChatOfDeliverAndNotThatOfTheMonitor(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	own, ofMonitor := chat.New(t), chat.New(t)
	call := s.call("--create-tables", "--ping-url", own.Listen())
	call.Env["INBOX_NOTIFY_URL"] = own.Listen()
	call.Env["TIDEGATE_MONITOR_NOTIFY_URL"] = ofMonitor.Listen()
	call.Env["TIDEGATE_MONITOR_PING_URL"] = ofMonitor.Listen()

	p := s.launch(call)
	s.publish("a")
	s.awaitAll()
	s.until("a ping arrives", func() bool { return len(own.Pings()) > 0 })
	if code, text := p.Get(t, "/alertz"); code != http.StatusOK {
		t.Errorf("/alertz answers %d: %s", code, text)
	}
	p.Signal(t, syscall.SIGTERM)
	p.Wait(t, patience)

	s.publish("b", "c")
	stream, err := s.nats.JetStream(t).Stream(t.Context(), "OUTBOX")
	if err == nil {
		err = stream.Purge(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}

	p = s.launch(call)
	s.until("the chat is told", func() bool { return len(own.Posts()) > 0 })
	if text := own.Posts()[0].Text; !strings.Contains(text, "CRITICAL: tidegate deliver shipping") || !strings.Contains(text, "2 ") {
		t.Errorf("the message is %s", text)
	}
	if code, text := p.Get(t, "/alertz"); code != http.StatusServiceUnavailable {
		t.Errorf("/alertz answers %d: %s", code, text)
	}
	if len(ofMonitor.Posts())+len(ofMonitor.Pings()) > 0 || strings.Contains(p.Log(), chat.Secret) {
		t.Errorf("the monitor's URLs were used, or the log has one: %s", p.Log())
	}
}
