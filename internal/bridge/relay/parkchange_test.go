package relay_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// parkedChanges publishes the table piers. Its changes are parked if they exceed 4 KiB.
type parkedChanges struct {
	parkingEnv
	read uint64 // messages that next has returned
}

func newParkedChanges(t *testing.T, setUp string) *parkedChanges {
	t.Helper()
	e := &parkedChanges{parkingEnv: parkingEnv{url: testkit.SharedPostgres(t).Database(t), nats: testkit.NATS(t)}}
	testkit.Exec(t, e.url, setUp)
	e.js = e.nats.JetStream(t)
	e.cfg = load(t, `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
http: {listen: "127.0.0.1:0"}
slot: {name: {{.Slot}}, snapshot: publish}
publish: {max_row: 4KiB}
streams: [{name: OUTBOX}]
tables: [{table: public.piers, columns: [name]}]
`, map[string]string{"PG": e.url, "NATS": e.nats.URL(), "Slot": testkit.Value[string](t, e.url, "SELECT current_database()::text")})
	return e
}

// next requires the next messages, each as event type, key and Tidegate-Late.
func (e *parkedChanges) next(t *testing.T, want ...string) (got []*jetstream.RawStreamMsg) {
	t.Helper()
	for _, text := range want {
		e.read++
		testkit.Eventually(t, time.Minute, func() bool { return messages(t, e.js, "OUTBOX") >= e.read }, "%s is stored", text)
		stream, err := e.js.Stream(t.Context(), "OUTBOX")
		if err != nil {
			t.Fatal(err)
		}
		m, err := stream.GetMsg(t.Context(), e.read)
		if err != nil {
			t.Fatal(err)
		}
		is, _ := event.DecodeHeaderValue(m.Header.Get(event.HeaderEventType) + " " + m.Header.Get(event.HeaderAggregateID) + " " + m.Header.Get(event.HeaderLate))
		if strings.TrimSpace(is) != text {
			t.Fatalf("message %d is %q, want %q: %s", e.read, is, text, m.Data)
		}
		got = append(got, m)
	}
	return got
}

func (e *parkedChanges) retry(t *testing.T, action string) {
	t.Helper()
	if refused := e.requestAndWait(t, parking.Retry, action); len(refused) > 0 {
		t.Fatal(refused)
	}
}

func TestTruncationWaitsForARepairAcrossARestart(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newParkedChanges(t, `CREATE TABLE piers (port text DEFAULT 'a,b', id int, name text, PRIMARY KEY (port, id));
		INSERT INTO piers (id, name) VALUES (1, repeat('x', 9000))`)
	b := start(t, e.cfg)
	e.next(t, "snapshot_begin $all")
	e.wantStates(t, "parked existing")
	if why := e.requestAndWait(t, parking.Retry, "existing")["existing"]; !strings.Contains(why, "publish.max_row") {
		t.Fatalf("the retry of a row that is still too large answers %q", why)
	}
	testkit.Exec(t, e.url, `DELETE FROM piers`)
	e.wantStates(t, "parked existing, waiting removed")
	e.retry(t, "existing")
	e.next(t, `removed {"a,b",1} repair`, `removed {"a,b",1} parked`, "snapshot_end $all")

	testkit.Exec(t, e.url, `INSERT INTO piers (id, name) VALUES (1, 'small'); UPDATE piers SET name = repeat('x', 9000);
		TRUNCATE piers; INSERT INTO piers (id, name) VALUES (2, repeat('x', 9000)), (3, 'small');
		UPDATE piers SET name = 'older' WHERE id = 2; UPDATE piers SET name = 'present' WHERE id = 2`)
	e.wantStates(t, "parked changed, waiting truncated, waiting created, waiting created, waiting changed, waiting changed")
	rows := slices.DeleteFunc(e.parked(t), func(r *parking.Row) bool { return !r.State.Unresolved() })
	if parking.Blocker(rows, rows[3]) != rows[0].Queue {
		t.Error("a change behind the marker does not name the row that it waits for")
	}
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
	defer start(t, e.cfg).end(t)
	e.request(t, parking.Retry, func(r *parking.Row) bool { return r.State == parking.Parked })
	e.next(t, `created {"a,b",1}`, `removed {"a,b",1} repair`, "truncated $all parked", `created {"a,b",3} parked`)
	e.wantStates(t, "parked created, waiting changed, waiting changed")
	e.retry(t, "created")
	got := e.next(t, `created {"a,b",2} repair`, `changed {"a,b",2} parked`, `changed {"a,b",2} parked`)
	for i, name := range []string{"present", "older", "present"} {
		if !strings.Contains(string(got[i].Data), `"properties":{"name":"`+name+`"}`) {
			t.Errorf("body %s, want the name %s", got[i].Data, name)
		}
	}
}

func TestRepairReachesTheAreaThatARowHasLeft(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newParkedChanges(t, `CREATE EXTENSION IF NOT EXISTS postgis; CREATE TABLE piers (id int PRIMARY KEY, name text, geom geometry(Geometry, 4326));
		ALTER TABLE piers REPLICA IDENTITY FULL; INSERT INTO piers VALUES (1, 'small', 'POINT(10 53)')`)
	defer start(t, e.cfg).end(t)
	first := e.next(t, "snapshot_begin $all", "existing 1", "snapshot_end $all")[1]
	testkit.Exec(t, e.url, `UPDATE piers SET geom = ST_Buffer('SRID=4326;POINT(-70 40)'::geometry, 0.01, 200); DELETE FROM piers`)
	e.wantStates(t, "parked changed, parked removed")
	e.retry(t, "changed")
	if got, want := e.next(t, "removed 1 repair")[0].Subject, strings.Replace(first.Subject, "existing", "removed", 1); got != want {
		t.Errorf("the removal has subject %s, want %s", got, want)
	}
	if got := e.next(t, "removed 1 repair")[0].Subject; !strings.HasSuffix(got, ".$all") {
		t.Errorf("the removal from an unknown place has subject %s", got)
	}
	if !strings.HasPrefix(string(first.Data), `{"schema_version":2,`) {
		t.Errorf("body %s, want the schema version of a feature outbox", first.Data)
	}
}
