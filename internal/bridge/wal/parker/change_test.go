package parker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

// parkedChanges publishes the table piers. Its changes are parked if they exceed 4 KiB.
type parkedChanges struct {
	*env.Parking
	Config *config.Config
	read   uint64 // messages that next has returned
}

// newParkedChanges sets up the table. An entry replaces the settings of the table.
func newParkedChanges(t *testing.T, setUp string, entry ...string) *parkedChanges {
	t.Helper()
	entry = append(entry, "columns: [name]")
	e := &parkedChanges{Parking: env.NewParking(t, testkit.SharedPostgres(t).Database(t), testkit.NATS(t))}
	testkit.Exec(t, e.URL, setUp)
	e.Config = inprocess.Load(t, `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
http: {listen: "127.0.0.1:0"}
slot: {name: {{.Slot}}, snapshot: publish}
publish: {max_row: 4KiB}
streams: [{name: OUTBOX}]
tables: [{table: public.piers, `+entry[0]+`}]
`, map[string]string{"PG": e.URL, "NATS": e.NATS.URL(), "Slot": testkit.Value[string](t, e.URL, "SELECT current_database()::text")})
	return e
}

// next requires the next messages, each as event type, key and Tidegate-Late.
func (e *parkedChanges) next(t *testing.T, want ...string) (got []*jetstream.RawStreamMsg) {
	t.Helper()
	for _, text := range want {
		e.read++
		testkit.Eventually(t, time.Minute, func() bool { return inprocess.Messages(t, e.JS, "OUTBOX") >= e.read }, "%s is stored", text)
		stream, err := e.JS.Stream(t.Context(), "OUTBOX")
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
	if why := e.RequestAndWait(parking.Retry, action); why != "" {
		t.Fatal(why)
	}
}

func TestTruncationWaitsForARepairAcrossARestart(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newParkedChanges(t, `CREATE TABLE piers (port text DEFAULT 'a,b', id int, name text, PRIMARY KEY (port, id));
		INSERT INTO piers (id, name) VALUES (1, repeat('x', 9000))`)
	b := inprocess.Start(t, e.Config)
	e.next(t, "snapshot_begin $all")
	e.WantStates("parked existing")
	if why := e.RequestAndWait(parking.Retry, "existing"); !strings.Contains(why, "publish.max_row") {
		t.Fatalf("the retry of a row that is still too large answers %q", why)
	}
	testkit.Exec(t, e.URL, `DELETE FROM piers`)
	e.WantStates("parked existing, waiting removed")
	e.retry(t, "existing")
	e.next(t, `removed {"a,b",1} repair`, `removed {"a,b",1} parked`, "snapshot_end $all")

	testkit.Exec(t, e.URL, `INSERT INTO piers (id, name) VALUES (1, 'small'); UPDATE piers SET name = repeat('x', 9000);
		TRUNCATE piers; INSERT INTO piers (id, name) VALUES (2, repeat('x', 9000)), (3, 'small');
		UPDATE piers SET name = 'older' WHERE id = 2; UPDATE piers SET name = 'present' WHERE id = 2`)
	e.WantStates("parked changed, waiting truncated, waiting created, waiting created, waiting changed, waiting changed")
	rows := slices.DeleteFunc(e.Rows(), func(r *parking.Row) bool { return !r.State.Unresolved() })
	if parking.Blocker(rows, rows[3]) != rows[0].Queue {
		t.Error("a change behind the marker does not name the row that it waits for")
	}
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
	defer inprocess.Start(t, e.Config).End(t)
	e.Request(parking.Retry, func(r *parking.Row) bool { return r.State == parking.Parked })
	e.next(t, `created {"a,b",1}`, `removed {"a,b",1} repair`, "truncated $all parked", `created {"a,b",3} parked`)
	e.WantStates("parked created, waiting changed, waiting changed")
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
	defer inprocess.Start(t, e.Config).End(t)
	first := e.next(t, "snapshot_begin $all", "existing 1", "snapshot_end $all")[1]
	testkit.Exec(t, e.URL, `UPDATE piers SET geom = ST_Buffer('SRID=4326;POINT(-70 40)'::geometry, 0.01, 200); DELETE FROM piers`)
	e.WantStates("parked changed, parked removed")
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

const makePiers = "CREATE TABLE piers (id int PRIMARY KEY, name text);"

func TestTableIsCopiedAfterItsTruncationIsDiscarded(t *testing.T) {
	t.Parallel()
	e := newParkedChanges(t, makePiers)
	defer inprocess.Start(t, e.Config).End(t)
	e.next(t, "snapshot_begin $all", "snapshot_end $all")
	testkit.Exec(t, e.URL, "INSERT INTO piers VALUES (1, 'a'), (2, repeat('x', 9000)); TRUNCATE piers")
	e.WantStates("parked created, waiting truncated")
	e.next(t, "created 1")
	e.RequestAndWait(parking.Discard, "truncated")
	e.retry(t, "created")
	e.next(t, "removed 2 repair", "snapshot_begin $all", "snapshot_end $all")
}

func TestTableStaysIncompleteUntilAFullCopy(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newParkedChanges(t, `CREATE EXTENSION IF NOT EXISTS postgis; CREATE TABLE piers (id int PRIMARY KEY, name text, geom geometry(Point, 4326));
		ALTER TABLE piers REPLICA IDENTITY FULL; INSERT INTO piers VALUES (1, repeat('x', 9000), 'POINT(10 53)')`)
	defer inprocess.Start(t, e.Config).End(t)
	var ledger changes.Ledger
	afterCopy := func(want string) {
		t.Helper()
		last := ledger.Tables["public.piers"].Copy.Last.ID
		testkit.Eventually(t, time.Minute, func() bool {
			cp, err := e.Operator().ReadCheckpoint(t.Context(), "app")
			if err == nil {
				ledger, err = changes.DecodeLedger(cp.Tables)
			}
			return err == nil && ledger.Tables["public.piers"].Copy.Last.ID != last
		}, "a copy ends")
		if got := ledger.Status("public.piers").State; got != want {
			t.Fatalf("the table is %s, want %s", got, want)
		}
	}
	ask := func(box ...float64) {
		if _, err := parking.AskCopy(t.Context(), e.Operator(), "app", "public.piers", box); err != nil {
			t.Fatal(err)
		}
	}
	e.next(t, "snapshot_begin $all")
	e.WantStates("parked existing")
	e.RequestAndWait(parking.Discard, "existing")
	afterCopy(changes.Incomplete)
	ask(0, 0, 1, 1)
	afterCopy(changes.Incomplete)
	testkit.Exec(t, e.URL, "TRUNCATE piers")
	ask()
	afterCopy(changes.Streaming)
}

func TestTableReloadBehindAParkedRowKeepsItsOrder(t *testing.T) {
	testkit.Long(t)
	const rows = 300
	e := newParkedChanges(t, makePiers)
	defer inprocess.Start(t, e.Config).End(t)
	e.next(t, "snapshot_begin $all", "snapshot_end $all")
	testkit.Exec(t, e.URL, fmt.Sprintf(`INSERT INTO piers VALUES (0, repeat('x', 9000)); TRUNCATE piers;
		INSERT INTO piers SELECT generate_series(1, %d); UPDATE piers SET name = 'b'`, rows))
	testkit.Eventually(t, 2*time.Minute, func() bool { return inprocess.Messages(t, e.JS, publish.ParkedStream) >= 2+2*rows }, "the changes are parked")
	e.Request(parking.Retry, func(r *parking.Row) bool { return r.State == parking.Parked })
	e.next(t, "removed 0 repair", "truncated $all parked")
	testkit.Eventually(t, 2*time.Minute, func() bool { return inprocess.Messages(t, e.JS, "OUTBOX") == 4+2*rows }, "they are released")
	actions := map[string][]string{}
	for _, m := range inprocess.Stored(t, e.JS, "table.>")[4:] {
		tokens := strings.Split(m.Subject(), ".")
		actions[tokens[3]] = append(actions[tokens[3]], tokens[2])
	}
	for n := range rows {
		if got := actions[fmt.Sprint(n+1)]; !slices.Equal(got, []string{"created", "changed"}) {
			t.Fatalf("row %d has %v", n+1, got)
		}
	}
}
