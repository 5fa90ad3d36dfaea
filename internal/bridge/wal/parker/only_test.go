package parker_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

// filterKind is a type for the column f, tables[].only for it, the same as SQL, and the values of rows. The first value is selected.
type filterKind struct{ typ, only, where, values string }

var filterKinds = []filterKind{
	{"text", `[listed, "o'x", null]`, `f IN ('listed', 'o''x') OR f IS NULL`, `'listed'|'o''x'|'Listed'|'listed '|'SECRET'|''`},
	{"mood", "[b, gone]", "f = 'b'", "'b'|'a'|'SECRET'"},
	{"bool", "yes", "f", "true|false"},
	{"small", "['007', 99999]", "f IN (7, 99999)", "7|70|-7"},
	{"numeric", "['1.50', 10]", "f IN (1.5, 10)", "1.500|10.0|1|100"},
	{"char(6)", "ab", "f = 'ab'", "'ab'|'ab '|' ab'|'SECRET'"},
	{"citext", "ab", "f::text = 'ab'", "'ab'|'AB'"},
	{"uuid", "A0EEBC999C0B4EF8BB6D6BB9BD380A11", "f = 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'", "'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'|gen_random_uuid()"},
	{"date", "null", "f IS NULL", "NULL|'2020-01-01'"},
}

// The trigger marks each row that PostgreSQL finds outside the filter: its name, its place and, for an odd n, its key. note is stored out
// of line, so an update does not send it again.
const filteredPiers = `
CREATE EXTENSION IF NOT EXISTS postgis; CREATE EXTENSION citext; CREATE TYPE mood AS ENUM ('a', 'b', 'SECRET'); CREATE DOMAIN small AS int2;
CREATE TABLE piers (n int UNIQUE, id text NOT NULL UNIQUE, name text, note text, f %s, g int NOT NULL DEFAULT 1, geom geometry(Point, 4326));
ALTER TABLE piers ALTER note SET STORAGE EXTERNAL, %s;
CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	NEW.id := 'k' || NEW.n;
	NEW.name := replace(NEW.name, 'SECRET', '');
	NEW.geom := ST_Point(10 + length(NEW.name) %% 7, 50);
	IF (SELECT %s FROM (SELECT NEW.f, NEW.g) r) IS NOT TRUE THEN
		NEW.id := NEW.id || repeat('SECRET', NEW.n %% 2);
		NEW.name := 'SECRET' || NEW.name;
		NEW.geom := ST_Point(77.7777, 7);
	END IF;
	RETURN NEW;
END $$;
CREATE TRIGGER mark BEFORE INSERT OR UPDATE ON piers FOR EACH ROW EXECUTE FUNCTION mark();`

// secrets are the marks, the place also as hexadecimal EWKB.
var secrets = []string{"SECRET", "77.7777", "598638D6C5715340"}

func TestFilteredTablesShowOnlyTheirRows(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for seed := range 4 * len(filterKinds) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			if seed != 2 && seed != 3 { // these have both kinds of identity, with and without a geometry
				testkit.Long(t)
			}
			t.Parallel()
			runFiltered(t, seed)
		})
	}
}

func runFiltered(t *testing.T, seed int) {
	random, kind := rand.New(rand.NewPCG(uint64(seed), 0)), filterKinds[seed%len(filterKinds)]
	values, where := strings.Split(kind.values, "|"), "("+kind.where+") AND g = 1"
	identity, entry, selected := "REPLICA IDENTITY FULL", "geometry: none, columns: [name, note]", "name, note"
	switch {
	case seed%4 == 1:
		entry, selected = "columns: [name, note, g]", "name, note, g, ST_AsGeoJSON(geom)::json AS geometry"
	case seed%4 == 2 && kind.only != "null": // the identity has the filter, and the key does not
		identity = "ADD PRIMARY KEY (id, f, g)"
	case seed%4 == 3:
		entry, selected = "columns: [name, note]", "name, note, ST_AsGeoJSON(geom)::json AS geometry"
	}
	if !strings.HasPrefix(identity, "ADD") {
		values = append(values, "NULL")
	}
	e := newParkedChanges(t, fmt.Sprintf(filteredPiers, kind.typ, identity, where), fmt.Sprintf("key: [id], %s, only: {f: %s, g: 1}", entry, kind.only))
	everything, err := e.JS.Conn().SubscribeSync(">") // messages, checkpoints and parked rows
	if err != nil {
		t.Fatal(err)
	}
	value := func() string { return values[random.IntN(2)*random.IntN(len(values))] }
	insert := func(n int) string {
		return fmt.Sprintf("INSERT INTO piers (n, name, note, f) VALUES (%d, 'new', repeat('n', %d), %s) ON CONFLICT DO NOTHING;", n, 2500*random.IntN(2), value())
	}
	var sql strings.Builder
	for n := range 80 {
		sql.WriteString(insert(n))
	}
	testkit.Exec(t, e.URL, sql.String())
	for range 3 {
		b := inprocess.Start(t, e.Config)
		testkit.Eventually(t, time.Minute, func() bool { return inprocess.Messages(t, e.JS, "OUTBOX") > 0 }, "the copy begins")
		for range 10 {
			sql.Reset()
			for range 8 {
				n := random.IntN(80)
				set := []string{
					"f = " + value(), "f = " + values[random.IntN(len(values))], "g = 3 - g", "g = 1", fmt.Sprintf("name = repeat('x', %d)", random.IntN(30)),
					fmt.Sprintf("name = repeat('x', %d), f = %s", 5000*random.IntN(2), value()),
				}
				sql.WriteString([]string{
					insert(n), fmt.Sprintf("DELETE FROM piers WHERE n = %d;", n), fmt.Sprintf("UPDATE piers SET %s WHERE n IN (%d, %[2]d + 1);", set[random.IntN(len(set))], n),
				}[min(2, random.IntN(8))])
			}
			testkit.Exec(t, e.URL, sql.String())
		}
		testkit.Exec(t, e.URL, "UPDATE piers SET name = 'short' WHERE length(name) > 100")
		stream := mirror.NewStream(e.JS, "OUTBOX")
		mirror.Await(t, time.Minute, "piers", mirror.Select(t, e.URL, "SELECT id AS key, "+selected+" FROM piers WHERE "+where), func() []*mirror.Message {
			if rows := e.RowsIn(parking.Parked); len(rows) > 0 {
				e.Resolve(parking.Retry, rows)
			}
			return stream.Of(t, "public.piers")
		}, nil)
		all := stream.Of(t, "public.piers")
		if slices.ContainsFunc(all[1:], func(m *mirror.Message) bool { return m.Marker == "snapshot_begin" }) {
			t.Error("a second copy may have hidden a difference")
		}
		if i := slices.IndexFunc(all, func(m *mirror.Message) bool { return strings.Contains(string(m.Body), `"f"`) }); i >= 0 {
			t.Errorf("a message names the filter's column: %.300s", all[i].Body)
		}
		if err := b.End(t); err != nil {
			t.Fatal(err)
		}
	}
	wantNoSecret(t, e, everything)
}

func wantNoSecret(t *testing.T, e *parkedChanges, everything *nats.Subscription) {
	t.Helper()
	if err := e.JS.Conn().Flush(); err != nil {
		t.Fatal(err)
	}
	n, _, _ := everything.Pending()
	if n == 0 {
		t.Fatal("no message was seen")
	}
	for range n {
		m, err := everything.NextMsg(time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		text := fmt.Sprint(m.Subject, m.Header, string(m.Data))
		if slices.ContainsFunc(secrets, func(secret string) bool { return strings.Contains(text, secret) }) {
			t.Fatalf("NATS has got a value from outside the filter: %.1000s", text)
		}
	}
}

func TestChangeWithoutItsFilterValueLeadsToACopy(t *testing.T) {
	t.Parallel()
	e := newParkedChanges(t, `CREATE TABLE piers (id int PRIMARY KEY, name text, f text); ALTER TABLE piers REPLICA IDENTITY FULL;
		INSERT INTO piers VALUES (1, 'a', 'in'), (2, 'b', 'in'), (3, 'c', 'also')`, "columns: [name], only: {f: [in, also]}")
	defer inprocess.Start(t, e.Config).End(t)
	e.next(t, "snapshot_begin $all", "existing 1", "existing 2", "existing 3", "snapshot_end $all")
	testkit.Exec(t, e.URL, "UPDATE piers SET f = 'in' WHERE id = 3; UPDATE piers SET f = 'out', name = repeat('x', 9000) WHERE id = 3")
	e.next(t, "removed 3")
	testkit.Exec(t, e.URL, "UPDATE piers SET f = repeat('x', 9000) WHERE id = 2")
	e.next(t, "snapshot_begin $all", "existing 1", "snapshot_end $all")
	testkit.Exec(t, e.URL, "ALTER TABLE piers REPLICA IDENTITY DEFAULT; UPDATE piers SET f = 'out'; ALTER TABLE piers REPLICA IDENTITY FULL")
	e.next(t, "snapshot_begin $all", "snapshot_end $all")
	e.WantStates("")
}
