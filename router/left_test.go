package router

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// The cells of berlin, and of a place nearby.
const (
	berlinCell, berlinH3 = "881f1d4891fffff", "15.4.3.5.2.2.1.1.0"
	nearbyCell, nearbyH3 = "881f1d4895fffff", "15.4.3.5.2.2.1.1.2"
)

// The message equals the row's own, except for subject, id and action.
func TestMovedFeatureSendsLeftToItsPreviousSubject(t *testing.T) {
	ev := move()
	ev.PreviousKey = []byte(nearbyCell)
	r := newRoute(t, featureOutbox, "geo.{collection}.{event_type}.{h3}")
	now := fill(t, r, ev, berlin(t))
	var left event.Message
	if moved, err := r.Left(&left, now, ev, berlin(t)); !moved || err != nil {
		t.Fatalf("moved %t, %v", moved, err)
	}
	want := string(dump(now))
	for _, change := range [][2]string{{berlinH3, nearbyH3}, {"@1796079219000005\n", "@1796079219000005;left\n"}, {`"action":"moved"`, `"action":"left"`}} {
		want = strings.Replace(want, change[0], change[1], 1)
	}
	if got := string(dump(&left)); got != want || left.ID != now.ID+";left" {
		t.Errorf("id %s\ngot  %s\nwant %s", left.ID, got, want)
	}
}

func TestLeftIsSentOnlyIfTheSubjectChanged(t *testing.T) {
	gone := &geometry.Feature{Status: geometry.StatusMissing}
	for name, c := range map[string]struct {
		subject, key, before string
		g                    *geometry.Feature
		now, left            string
	}{
		"moved":                           {"geo.{h3}", "", nearbyCell, berlin(t), "geo." + berlinH3, "geo." + nearbyH3},
		"the row's keys":                  {"geo.{routing_key}", "north", "south", nil, "geo.north", "geo.south"},
		"moved within the cell":           {"geo.{h3}", "", "8a1f1d48919ffff", berlin(t), "geo." + berlinH3, ""},
		"no previous key":                 {"geo.{h3}", "", "", berlin(t), "geo." + berlinH3, ""},
		"previous key is no cell":         {"geo.{h3}", "", "south", berlin(t), "geo." + berlinH3, ""},
		"subject without a place":         {"geo.{feature_id}", "", nearbyCell, berlin(t), "geo.4471", ""},
		"deleted":                         {"geo.{h3}", "", nearbyCell, gone, "geo." + nearbyH3, ""},
		"deleted, by the outbox's key":    {"geo.{h3}", berlinCell, "", gone, "geo." + berlinH3, ""},
		"deleted, both keys equal":        {"geo.{h3}", berlinCell, berlinCell, gone, "geo." + berlinH3, ""},
		"deleted, key is no cell":         {"geo.{h3}", "south", nearbyCell, gone, "geo." + nearbyH3, ""},
		"moved, and deleted since":        {"geo.{h3}", berlinCell, nearbyCell, gone, "geo." + berlinH3, "geo." + nearbyH3},
		"geometry not looked up, one key": {"geo.{routing_key}", "", "south", nil, "geo.south", ""},
	} {
		t.Run(name, func(t *testing.T) {
			ev := move()
			ev.RoutingKey, ev.PreviousKey = []byte(c.key), []byte(c.before)
			r := newRoute(t, featureOutbox, c.subject)
			now, left := fill(t, r, ev, c.g), event.Message{Subject: "of the previous row"}
			moved, err := r.Left(&left, now, ev, c.g)
			if err != nil || moved != (c.left != "") || now.Subject != c.now || left.Subject != c.left {
				t.Errorf("subject %s, previous subject %q, %v", now.Subject, left.Subject, err)
			}
		})
	}
}

func TestTooLongPreviousSubjectIsPoison(t *testing.T) {
	ev := move()
	ev.RoutingKey, ev.PreviousKey = []byte("north"), bytes.Repeat([]byte("s"), DefaultMaxSubject)
	r := newRoute(t, featureOutbox, "geo.{routing_key}")
	now := fill(t, r, ev, nil)
	var left event.Message
	_, err := r.Left(&left, now, ev, nil)
	if poison := (*event.PoisonError)(nil); !errors.As(err, &poison) || poison.ID != "7001" || !strings.Contains(poison.Reason, "3844 bytes") {
		t.Fatalf("error %v", err)
	}
}
