package ordered

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestFullStreamDoesNotStopAnother(t *testing.T) {
	d := newDriver(t, natstest.Start(t, nil), Options{MaxInFlight: 16, MaxUncovered: 64, MaxAhead: 600}, publish.StreamConfig{Name: "S"}, "x.*")
	limit := func(n int64) {
		c := jetstream.StreamConfig{Name: "FULL", Subjects: []string{"y"}, Discard: jetstream.DiscardNew, MaxMsgs: n}
		if _, err := d.conn.JetStream().CreateOrUpdateStream(testContext(t), c); err != nil {
			t.Fatal(err)
		}
	}
	limit(1)
	full := ensure(t, d.conn, publish.StreamConfig{Name: "FULL"}, "y")
	var waiting, others []*Row
	for i := 1; i < 2000; i += 2 {
		r := queuedRowFor(full, fmt.Sprint("f", i%100), i)
		r.Msg.Subject = "y"
		d.publisher.Add(r, time.Now())
		waiting, others = append(waiting, r), append(others, d.addRows(i+1, 1, 100)...)
	}
	d.run(func() bool { sent, _ := d.publisher.InFlight(); return len(d.done) > 500 && sent == 0 })
	if names := d.publisher.Refusing(); !slices.Equal(names, []string{"FULL"}) || len(d.done) > 600 {
		t.Fatalf("%d rows are stored, and %v refuse", len(d.done), names)
	}
	limit(-1)
	d.run(d.publisher.Idle)
	wantOnceInOrder(t, d.conn, "S", others)
	wantOnceInOrder(t, d.conn, "FULL", waiting)
}

func TestAcknowledgementFromAnotherDomainIsNotBelieved(t *testing.T) {
	in := func(domain string) *driver {
		return newDriver(t, natstest.Start(t, func(o *server.Options) { o.JetStreamDomain = domain }), Options{}, publish.StreamConfig{Name: "S"}, "x.*")
	}
	hub := in("hub")
	hub.addRows(1, 100, 1)
	hub.run(hub.publisher.Idle)
	for _, domain := range []string{"site", ""} {
		other, r := in(domain), queuedRowFor(hub.stream, "a", 1)
		other.publisher.Add(r, time.Now())
		_, err := other.publisher.Ack(<-other.acks.C, time.Now())
		if foreign := (*publish.ForeignAckError)(nil); !errors.As(err, &foreign) || r.Done {
			t.Errorf("domain %q: done %v, %v", domain, r.Done, err)
		}
	}
}
