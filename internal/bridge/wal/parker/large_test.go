package parker_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

func (e *parkedChanges) limitMessages(t *testing.T, size int32) {
	t.Helper()
	_, err := e.JS.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{
		Name: "OUTBOX", Subjects: []string{"table.>", "geo.>"}, MaxMsgSize: size, Discard: jetstream.DiscardNew,
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestRetryPublishesAShortenedRowAndEndsTheCopy(t *testing.T) {
	t.Parallel()
	e := newParkedChanges(t, `CREATE TABLE piers (id int PRIMARY KEY, name text); INSERT INTO piers VALUES (1, repeat('x', 3000))`)
	e.limitMessages(t, 2000)
	defer inprocess.Start(t, e.Config).End(t)
	e.next(t, "snapshot_begin $all")
	e.WantStates("parked existing")
	if why := e.RequestAndWait(parking.Retry, "existing"); !strings.Contains(why, "max_msg_size") {
		t.Fatalf("the retry of a row that is still too large answers %q", why)
	}
	testkit.Exec(t, e.URL, `UPDATE piers SET name = repeat('y', 3000); UPDATE piers SET name = repeat('z', 9000); UPDATE piers SET name = 'short'`)
	e.WantStates("parked existing, parked changed, parked changed, waiting changed")
	e.retry(t, "existing")
	for _, m := range e.next(t, "existing 1 repair", "changed 1 repair", "changed 1 repair", "changed 1 parked", "snapshot_end $all")[:4] {
		if !strings.Contains(string(m.Data), `"name":"short"`) {
			t.Errorf("body %.200s", m.Data)
		}
	}

	// A change that fits by the time of its retry is published as it was.
	testkit.Exec(t, e.URL, `INSERT INTO piers VALUES (2, repeat('x', 3000)); DELETE FROM piers WHERE id = 2`)
	e.WantStates("parked created, waiting removed")
	e.limitMessages(t, 8000)
	e.retry(t, "created")
	e.next(t, "created 2 parked", "removed 2 parked")
}

func TestRepairsOfAMovingRowLeaveNoAreaBehind(t *testing.T) {
	t.Parallel()
	e := newParkedChanges(t, `CREATE EXTENSION IF NOT EXISTS postgis; CREATE TABLE piers (id int PRIMARY KEY, name text, geom geometry(Point, 4326));
		ALTER TABLE piers REPLICA IDENTITY FULL`)
	e.limitMessages(t, 3000)
	defer inprocess.Start(t, e.Config).End(t)
	e.next(t, "snapshot_begin $all", "snapshot_end $all")
	testkit.Exec(t, e.URL, `INSERT INTO piers VALUES (1, 'small', 'POINT(10 53)');
		UPDATE piers SET name = repeat('x', 3500), geom = 'POINT(-70 40)'; UPDATE piers SET geom = 'POINT(100 10)';
		UPDATE piers SET name = 'short', geom = 'POINT(20 -30)'; UPDATE piers SET geom = 'POINT(-60 -30)'`)
	e.WantStates("parked changed, parked changed, waiting changed, waiting changed")
	first := true
	e.Request(parking.Retry, func(*parking.Row) (chosen bool) { chosen, first = first, false; return chosen })
	e.WantStates("")

	all, areas := mirror.NewStream(e.JS, "OUTBOX").Of(t, "public.piers"), map[string][]*mirror.Message{}
	areaOf := func(m *mirror.Message) string { return strings.SplitN(m.Subject, ".", 4)[3] }
	for _, m := range all[2:] {
		areas[areaOf(m)] = append(areas[areaOf(m)], m)
	}
	for area, messages := range areas {
		want := map[string]mirror.Row{}
		if area == areaOf(all[len(all)-1]) {
			want = mirror.Select(t, e.URL, "SELECT id AS key, ST_AsGeoJSON(geom)::json AS geometry, name FROM piers")
		}
		mirror.Await(t, time.Duration(0), area, want, func() []*mirror.Message { return messages }, nil)
	}
}

// The duplicate window would hide a second message, so the test counts what is sent.
func TestARepairDoesNotRepeatTheDepartureOfARefusedRetry(t *testing.T) {
	t.Parallel()
	e := newParkedChanges(t, `CREATE EXTENSION IF NOT EXISTS postgis; CREATE TABLE piers (id int PRIMARY KEY, name text, geom geometry(Point, 4326));
		ALTER TABLE piers REPLICA IDENTITY FULL; INSERT INTO piers VALUES (1, 'small', 'POINT(10 53)')`)
	e.limitMessages(t, 3000)
	defer inprocess.Start(t, e.Config).End(t)
	e.next(t, "snapshot_begin $all", "existing 1", "snapshot_end $all")
	testkit.Exec(t, e.URL, "UPDATE piers SET name = repeat('x', 3000), geom = 'POINT(-70 40)'; UPDATE piers SET name = 'short', geom = 'POINT(100 10)'")
	e.WantStates("parked changed, waiting changed")
	sent, err := e.JS.Conn().SubscribeSync("geo.>")
	if err == nil { // the stream has room for the departure only
		_, err = e.JS.UpdateStream(t.Context(), jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"table.>", "geo.>"}, MaxMsgs: 4, Discard: jetstream.DiscardNew})
	}
	if err != nil {
		t.Fatal(err)
	}
	e.Request(parking.Retry, func(r *parking.Row) bool { return r.State == parking.Parked })
	departure := e.next(t, "changed 1 parked")[0].Header.Get("Nats-Msg-Id")
	e.limitMessages(t, 3000)
	e.WantStates("")
	if err := e.JS.Conn().Flush(); err != nil {
		t.Fatal(err)
	}
	times := 0
	for n, _, _ := sent.Pending(); n > 0; n-- {
		if m, err := sent.NextMsg(time.Minute); err == nil && m.Header.Get("Nats-Msg-Id") == departure {
			times++
		}
	}
	if times != 1 || !strings.HasSuffix(departure, event.LeftMark) {
		t.Errorf("%s was sent %d times", departure, times)
	}
}
