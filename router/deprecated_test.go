package router

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
)

//nolint:staticcheck // it tests deprecated names
func TestDeprecatedUnannouncedChangeHasItsHeader(t *testing.T) {
	ev := move()
	ev.Position = ev.Position.Unannounced(0)
	if m := fill(t, newRoute(t, featureOutbox, "geo.{event_type}"), ev, berlin(t)); header(m, event.HeaderUnannounced) == "1" {
		t.Errorf("a renumbered outbox row:\n%s", dump(m))
	}

	featureOutbox.Unannounced().FillUnannounced(ev, []byte("4471"), []byte("changed"), nil)
	m := fill(t, newRoute(t, featureOutbox, "geo.{event_type}"), ev, berlin(t))
	if id, _ := event.ParseMsgID(m.ID); header(m, event.HeaderUnannounced) != "1" || id.Key != ev.Position.String() {
		t.Errorf("message:\n%s", dump(m))
	}
}
