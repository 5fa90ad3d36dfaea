package deliver_test

import (
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/deliver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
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

func TestDeliverWithAChatWaitsForARevokedGrant(t *testing.T) {
	t.Parallel()
	s := newSystem(t)
	testkit.Exec(t, s.url, deliver.Schema+`CREATE ROLE revoked LOGIN PASSWORD 'x';
		GRANT USAGE ON SCHEMA tidegate_inbox TO revoked; GRANT ALL ON ALL TABLES IN SCHEMA tidegate_inbox TO revoked`)
	address, err := url.Parse(s.url)
	if err != nil {
		t.Fatal(err)
	}
	address.User = url.UserPassword("revoked", "x")
	p := s.start("--inbox-url", address.String(), "--notify-url", chat.New(t).Listen(), "--attempts", "1")

	testkit.Exec(t, s.url, "REVOKE INSERT ON tidegate_inbox.processed FROM revoked")
	s.publish("a")
	s.until("the log has the grant", func() bool { return strings.Contains(p.Log(), "GRANT SELECT") })
	s.until("it is not ready", func() bool {
		code, _ := p.Get(t, "/readyz")
		return code == http.StatusServiceUnavailable
	})

	testkit.Exec(t, s.url, "GRANT INSERT ON tidegate_inbox.processed TO revoked")
	s.publish("a", "b")
	s.untilCount(3, "SELECT count(*) FROM tidegate_inbox.processed")
	if code, text := p.Get(t, "/metrics"); code != http.StatusOK || !strings.Contains(text, "tidegate_deliver_window") {
		t.Errorf("/metrics answers %d: %s", code, text)
	}
}
