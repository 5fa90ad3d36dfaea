package outboxes_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// rivals write events of one aggregate. They begin their transactions in one order, and get the aggregate's lock in another.
type rivals struct {
	*system
	sessions []*pgx.Conn
	random   *rand.Rand
}

func (s *system) rivals() *rivals {
	r := &rivals{system: s, random: rand.New(rand.NewPCG(1, 0))}
	for range 3 {
		r.sessions = append(r.sessions, testkit.Connect(s, s.url))
	}
	return r
}

// write runs an insert 24 times, and returns its results in the order of the commits.
func (r *rivals) write(insert string) (ids []string) {
	r.Helper()
	exec := func(session *pgx.Conn, sql string) {
		if _, err := session.Exec(r.Context(), sql); err != nil {
			r.Fatal(err)
		}
	}
	for range 8 {
		for _, session := range r.sessions {
			exec(session, "BEGIN; SELECT now()")
		}
		for _, i := range r.random.Perm(len(r.sessions)) {
			var id string
			exec(r.sessions[i], "SELECT pg_advisory_xact_lock(4711)")
			if err := r.sessions[i].QueryRow(r.Context(), insert).Scan(&id); err != nil {
				r.Fatalf("%s: %v", insert, err)
			}
			exec(r.sessions[i], "COMMIT")
			ids = append(ids, id)
		}
	}
	return ids
}

// insertInto returns an insert as an application would write it, which returns the event's id. It copies a row if there is one. It leaves
// out what has a default, takes times from the beginning of its transaction, and raises the version.
func (s *system) insertInto(t *outboxsql.Table) string {
	return s.insertAt(t, "now() - interval '2 s'")
}

// insertAt is insertInto with an SQL expression for the times.
func (s *system) insertAt(t *outboxsql.Table, at string) string {
	const query = `SELECT quote_ident(attname), attname, format_type(atttypid, atttypmod), typcategory::text, attnotnull,
		EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND indisunique AND attnum = ANY (indkey)),
		coalesce((SELECT quote_literal(min(enumlabel::text)) FROM pg_enum WHERE enumtypid = atttypid), quote_literal('1'))
		FROM pg_attribute JOIN pg_type y ON y.oid = atttypid
		WHERE attrelid = $1::text::regclass AND attnum > 0 AND NOT attisdropped AND NOT atthasdef AND attidentity = '' ORDER BY attnum`
	var (
		names, values                       []string
		quoted, name, typ, category, anyOne string
		required, unique                    bool
	)
	aggregate := []string{t.Binding.Field("aggregate_type").Column, t.Binding.Field("aggregate_id").Column}
	rows, _ := testkit.Connect(s, s.url).Query(s.Context(), query, t.Quoted())
	_, err := pgx.ForEachRow(rows, []any{&quoted, &name, &typ, &category, &required, &unique, &anyOne}, func() error {
		differs := (unique || name == t.IDName()) && !slices.Contains(aggregate, name)
		value := "old." + quoted
		switch {
		case name == t.Binding.Field("version").Column:
			value = "(SELECT coalesce(max(" + quoted + "), 0) + 1 FROM " + t.Quoted() + ")"
		case category == "D" && (required || name == t.CreatedName()):
			value = at
		case name == t.CreatedName():
			value = "extract(epoch FROM " + at + ") * 1000"
		case name == t.Due:
			value = "NULL"
		case typ == "xid8":
			value = "pg_current_xact_id()"
		case differs && category == "N":
			value = "(random() * 2e9)::int"
		case differs:
			value = "gen_random_uuid()"
		case required && typ == "uuid":
			value = "coalesce(" + value + ", md5('')::uuid)"
		case required && category == "A":
			value = "coalesce(" + value + ", '{}')"
		case required:
			value = "coalesce(" + value + ", " + anyOne + ")"
		}
		names, values = append(names, quoted), append(values, "("+value+")::"+typ)
		return nil
	})
	if err != nil {
		s.Fatal(err)
	}

	old := "(SELECT) AS one LEFT JOIN (SELECT *" + t.From() + " WHERE " + t.Ours() + " ORDER BY ctid LIMIT 1) AS old ON true"
	return fmt.Sprintf("INSERT INTO %s AS t (%s) SELECT %s FROM %s RETURNING %s::text", t.Quoted(), strings.Join(names, ", "), strings.Join(values, ", "), old, t.ID())
}

// claimsExact runs init for one table. It returns the table as the new file describes it if init calls its order exact, and else nil.
func (s *system) claimsExact(table, kind string) *outboxsql.Table {
	s.Helper()
	code, out := testkit.Binary(s).Run(s, patience, s.call("init", "--json", "--force", "--url", s.url, "--role", s.role.Name, "--nats-url", s.nats.URL(),
		"--source-kind", kind, "--outbox", table, "-o", s.file))
	if code != 0 { // it cannot be published in this way
		return nil
	}
	s.accept()
	var report struct {
		Outboxes []struct {
			Allows struct{ Order struct{ Text string } }
		}
	}
	if err := json.Unmarshal([]byte(out), &report); err != nil {
		s.Fatal(err, out)
	}
	if !strings.HasPrefix(report.Outboxes[0].Allows.Order.Text, "exact") {
		return nil
	}
	return s.configuredTable()
}

func (s *system) configuredTable() *outboxsql.Table {
	s.Helper()
	cfg, _, err := config.Load(config.Options{Text: read(s.T, s.file), Environ: []string{}})
	if err != nil {
		s.Fatal(err)
	}
	t, err := outboxsql.Open(s.Context(), testkit.Connect(s, s.url), source.SpecOf(cfg, &cfg.Outboxes[0]))
	if err != nil {
		s.Fatal(err)
	}
	return t
}

// outOfOrder lets rivals write, starts the bridge, and returns how many events it stores before an earlier one.
func (s *system) outOfOrder(t *outboxsql.Table) (n int) {
	s.Helper()
	before := s.count(t.Quoted()+" AS t", outboxsql.And(t.Unpublished(), t.Times().IsDue()))
	ids := s.rivals().write(s.insertInto(t))
	s.grant()
	bridge := testkit.Binary(s).Start(s, s.call("run"))
	stored := s.messages(before + len(ids))
	s.stop(bridge)

	for i := 1; i < len(ids); i++ {
		if stored[ids[i]].Sequence < stored[ids[i-1]].Sequence {
			n++
		}
	}
	return n
}

// TestEventsAreInOrderWhereInitSaysExact publishes each table of testdata.
func TestEventsAreInOrderWhereInitSaysExact(t *testing.T) {
	for _, sh := range slices.Concat(shapes, unlisted, []shape{{file: "attempts", table: "outbox"}}) {
		for _, kind := range []string{"wal", "poll"} {
			t.Run(sh.file+"/"+kind, func(t *testing.T) {
				if kind != "poll" || sh.file != "masstransit" {
					testkit.Long(t)
				}
				t.Parallel()
				s := newSystem(t, sh.file)
				table := s.claimsExact(sh.table, kind)
				if table == nil {
					t.Log("init does not say exact")
					return
				}
				if n := s.outOfOrder(table); n > 0 {
					t.Errorf("%d events are out of order", n)
				}
			})
		}
	}
}

// TestRowsAreReadInOrderWhereInitSaysExact tries the tables of package detect. Most have no row that makes a message, so it reads them
// in the order in which a bridge does.
func TestRowsAreReadInOrderWhereInitSaysExact(t *testing.T) {
	testkit.Long(t)
	files, _ := filepath.Glob("../../internal/operate/detect/testdata/*.sql")
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			s := newEmptySystem(t)
			testkit.Exec(t, s.url, read(t, file))
			testkit.Exec(t, s.url, `DO $$ DECLARE s text; BEGIN -- some rows were inserted with their ids
				FOR s IN SELECT oid::regclass FROM pg_class WHERE relkind = 'S' LOOP PERFORM setval(s, 1000); END LOOP; END $$`)
			r, conn, tried := s.rivals(), testkit.Connect(t, s.url), 0

			for _, name := range regexp.MustCompile(`(?m)^-- (\w+): `).FindAllStringSubmatch(read(t, file), -1) {
				table := s.claimsExact(name[1], "poll")
				if table == nil {
					table = s.claimsExact(name[1], "wal")
				}
				if table == nil {
					continue
				}
				tried++

				written := r.write(s.insertInto(table))
				order, _ := table.Order()
				rows, _ := conn.Query(t.Context(), "SELECT "+table.ID()+"::text"+table.From()+" WHERE "+table.ID()+"::text = ANY ($1) ORDER BY "+order.SQL(), written)
				if got, err := pgx.CollectRows(rows, pgx.RowTo[string]); err != nil || !slices.Equal(got, written) {
					t.Errorf("%s is written as %v, and read as %v: %v", table.Name, written, got, err)
				}
			}
			t.Logf("%d tables are called exact", tried)
		})
	}
}

// TestEachWayOutOfADueColumnWorksAsPrinted begins with a table whose events are out of order.
func TestEachWayOutOfADueColumnWorksAsPrinted(t *testing.T) {
	for way, words := range map[string]string{"none": "", "no due": "remove the key due", "NULL": "DROP NOT NULL", "clock": "clock_timestamp()"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			s := newEmptySystem(t)
			testkit.Exec(t, s.url, `CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL,
				payload jsonb, available_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz)`)
			if out := s.draft("poll"); !strings.Contains(out, "out of order, because they are sorted by available_at") {
				t.Fatal(out)
			}
			s.grant()
			if way == "none" {
				if s.outOfOrder(s.configuredTable()) == 0 {
					t.Error("the writers do not overtake each other")
				}
				return
			}

			fix := s.allows().Fix
			step := fix[slices.IndexFunc(fix, func(step struct{ Kind, Text string }) bool { return strings.Contains(step.Text, words) })]
			if _, sql, found := strings.Cut(step.Text, ": DO "); found {
				testkit.Exec(t, s.url, "DO "+sql)
			} else {
				s.setOutboxKey(`due: ""`)
			}
			s.grant()

			if f := s.allows(); f.Level != "ok" || !strings.Contains(f.Seen, "order: exact") {
				t.Errorf("doctor says: %+v", f)
			}
			if out := s.command("doctor"); strings.Contains(out, "due to the column") {
				t.Errorf("doctor advises the opposite:\n%s", out)
			}
			if n := s.outOfOrder(s.configuredTable()); n > 0 {
				t.Errorf("%d events are out of order", n)
			}
		})
	}
}
