package drift

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/slot"
)

// unusedURL is for a source that never connects.
const unusedURL = "postgres://unused.invalid/app?sslmode=disable"

// sourceOf returns a source with these settings. It never connects to NATS.
func sourceOf(t *testing.T, url, settings string) *source.Source {
	t.Helper()
	text := fmt.Sprintf("{source: {name: app}, postgres: {url: %q}, nats: {url: 'nats://unused.invalid'}, %s}", url, settings)
	cfg, _, err := config.Load(config.Options{File: "test", Text: text, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return src
}

func run(t *testing.T, sql *pgx.Conn, statements string) {
	t.Helper()
	if _, err := sql.Exec(t.Context(), statements); err != nil {
		t.Fatal(err)
	}
}

// Each step builds on those before it. A table that is not published must have a problem, or its changes would be missed silently.
func TestWhenATableIsAddedToItsPublication(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	sql := testkit.Connect(t, url)
	run(t, sql, "CREATE TABLE piers (id int PRIMARY KEY, name text)")
	src := sourceOf(t, url, "slot: {tables_publication: piers}, outboxes: [], tables: [{table: public.piers, columns: [name]}]")
	w := NewTableWatcher(src)
	want := func(when, problem string) {
		t.Helper()
		if err := src.DescribeTables(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
		reading, err := w.Read(t.Context(), sql, false)
		got := reading.Tables["public.piers"].Problem
		if err != nil || (got == "") != (problem == "") || !strings.Contains(got, problem) {
			t.Fatalf("%s: the problem is %q, want %q; error %v", when, got, problem, err)
		}
	}

	src.Config.Slot.Create = false
	want("without slot.create", "does not exist")
	if _, err := w.Read(t.Context(), sql, true); err == nil {
		t.Error("a first start accepts a table that is not published")
	}
	src.Config.Slot.Create = true

	restore := testkit.Connect(t, url)
	run(t, restore, "SET application_name = 'pg_restore'")
	want("during a restore", "does not exist")
	run(t, restore, "RESET application_name")

	run(t, sql, "GRANT SELECT ON piers TO PUBLIC; SET ROLE pg_monitor")
	want("without the privilege", "adding the table failed")
	run(t, sql, "RESET ROLE")
	want("after the refusal", "does not exist")
	if w.Extended {
		t.Error("the publication counts as extended")
	}

	w = NewTableWatcher(src)
	want("after a restart", "")
	run(t, sql, "ALTER PUBLICATION piers DROP TABLE piers")
	want("after an operator has taken it out", "is not in publication")
	run(t, sql, "DROP TABLE piers; CREATE TABLE piers (id int PRIMARY KEY, name text)")
	want("after the table was replaced", "")
	run(t, sql, "ALTER PUBLICATION piers SET (publish = 'insert')")
	want("after updates were left out", "only if no other program reads this publication")
	run(t, sql, "DROP PUBLICATION piers; DROP TABLE piers; CREATE TABLE piers (id int PRIMARY KEY, name text)")
	want("after a restore has replaced the table, and not yet the publication", "does not exist")

	// A reading that is reused still vouches for the partitions up to its own time.
	run(t, sql, `DROP TABLE piers; CREATE TABLE piers (id int PRIMARY KEY, name text) PARTITION BY RANGE (id);
		CREATE TABLE piers_all PARTITION OF piers DEFAULT`)
	w = NewTableWatcher(src)
	defer w.Disconnect(t.Context())
	want("with partitions", "")
	again := func(known *changes.Ledger) changes.Reading {
		reading, err := w.Again(t.Context(), known)
		if err != nil {
			t.Fatal(err)
		}
		return reading
	}
	var ledger changes.Ledger
	testkit.Eventually(t, time.Minute, func() bool {
		ledger = changes.NewLedger(again(&ledger), func(string) string { return "" })
		return w.members["public.piers"].last != nil
	}, "the reading can be reused")
	before := again(&ledger).Tables["public.piers"].Checked
	run(t, sql, "INSERT INTO piers VALUES (1)")
	if after := again(&ledger).Tables["public.piers"].Checked; after == before {
		t.Errorf("the partitions stay checked up to %v", after)
	}
}

func TestAnUnfitPublicationIsALossOnlyIfOutboxRowsCameThroughIt(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	sql := testkit.Connect(t, url)
	run(t, sql, "CREATE TABLE outbox (id int); CREATE PUBLICATION tidegate FOR TABLE outbox")
	begin := func(m *Monitor) error { return m.Begin(t.Context(), sql, &slot.Server{}, nil) }
	monitor := func(settings string) *Monitor {
		m := New(sourceOf(t, url, settings))
		if err := begin(m); err != nil {
			t.Fatal(err)
		}
		return m
	}
	const outbox = "outboxes: [{table: public.outbox}]"
	same, renamed := monitor(outbox), monitor(outbox)
	tablesOnly := monitor("outboxes: [], tables: [{table: public.piers, columns: [name]}]")

	renamed.source.Slot.Publication = "other"
	if err := begin(renamed); err == nil || errorpolicy.IsCoded(err) {
		t.Errorf("with another publication that is not created yet: got %v", err)
	}
	run(t, sql, "ALTER PUBLICATION tidegate SET (publish = 'insert')")
	if err := begin(tablesOnly); err != nil {
		t.Errorf("a change that concerns no outbox: got %v", err)
	}

	run(t, sql, "DROP PUBLICATION tidegate")
	if err := begin(same); !errorpolicy.IsDrift(err) || !errorpolicy.IsCoded(err) {
		t.Errorf("with an outbox: got %v", err)
	}
	if err := begin(tablesOnly); !errors.Is(err, errorpolicy.ErrNoPublication) {
		t.Errorf("without an outbox: got %v", err)
	}
}

func TestAMissingPublicationIsReportedFromTheLastGoodPoint(t *testing.T) {
	missing := &slot.DriftError{Object: "publication tidegate", Seen: "it does not exist"}
	lastCheck, sessionEnd := Point{time.Unix(9, 0), 9}, Point{time.Unix(3, 0), 3}
	m := New(sourceOf(t, unusedURL, "outboxes: [{table: public.outbox}]"))
	m.lastGood = lastCheck
	for received, from := range map[decoder.LSN]Point{0: sessionEnd, 8: sessionEnd, 9: lastCheck} {
		if err := m.Explain(missing, received, sessionEnd); !strings.Contains(err.Error(), "rows of public.outbox committed between "+from.String()) {
			t.Errorf("after LSN %s: got %v, want the rows since %s", received, err, from)
		}
	}
	if err := m.Explain(missing, 0, Point{}); errorpolicy.IsCoded(err) {
		t.Errorf("rows are called missing although none was ever read: %v", err)
	}

	m.source.Slot.Tables = nil
	if err := m.Explain(missing, 9, sessionEnd); !errors.Is(err, errorpolicy.ErrNoPublication) {
		t.Errorf("without an outbox: got %v", err)
	}
}

// The clause may select too many rows, but never too few.
func TestTheQueryForRecentRowsLeavesNoneOut(t *testing.T) {
	noon := time.Date(2026, 7, 1, 12, 1, 0, 0, time.UTC)
	const since = ` WHERE "created_at" >= '2026-07-01T12:00:00Z'`
	for name, c := range map[string]struct {
		created    uint32
		zone, want string
		from       time.Time
	}{
		"with a zone":           {created: pgtype.TimestamptzOID, from: noon, want: since},
		"in a known zone":       {created: pgtype.TimestampOID, from: noon, zone: "Asia/Tokyo", want: since + "::timestamptz AT TIME ZONE 'Asia/Tokyo'"},
		"in an unknown zone":    {created: pgtype.TimestampOID, from: noon, want: since + "::timestamp - interval '12 hours'"},
		"in milliseconds":       {created: pgtype.Int8OID, from: noon},
		"without created_at":    {from: noon},
		"since an unknown time": {created: pgtype.TimestamptzOID},
	} {
		var columns []event.Column
		for _, name := range []string{"id", "aggregate_type", "aggregate_id", "event_type", "payload"} {
			columns = append(columns, event.Column{Name: name, TypeOID: pgtype.TextOID})
		}
		mapping := "{created_at: ''}"
		if c.created != 0 {
			mapping = "{created_at: created_at}"
			columns = append(columns, event.Column{Name: "created_at", TypeOID: c.created})
		}
		src := sourceOf(t, unusedURL, "outboxes: [{table: public.outbox, columns: "+mapping+"}]")
		table, err := outboxsql.Describe(src.Outboxes[0].Spec(), columns)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		table.TimeZone = c.zone
		if got := whereRecent(table, c.from); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
