package missing_test

import (
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// setup is a table and a stream, without a bridge.
type setup struct {
	t    *testing.T
	url  string
	js   jetstream.JetStream
	conn *publish.Conn
	// read holds tx, the snapshot of the last comparison. now sees the present.
	read, now *pgx.Conn
	tx        pgx.Tx
}

const createdAtSQL = "timestamptz '2026-01-01 00:00:00Z' + n * interval '1 minute'"

// newSetup creates a table with the given number of rows. Row n belongs to aggregate order/n%10, and was created n minutes
// after the start of 2026.
func newSetup(t *testing.T, rows int, cfg jetstream.StreamConfig) *setup {
	t.Helper()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, fmt.Sprintf(`CREATE TABLE outbox (id bigint PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload jsonb, created_at timestamptz);
		INSERT INTO outbox SELECT n, 'order', n %% 10, 'e', '{}', %s FROM generate_series(1, %d) n`, createdAtSQL, rows))
	server := testkit.NATS(t)
	cfg.Name, cfg.Subjects, cfg.Duplicates = "OUT", []string{"out.>"}, 100*time.Millisecond
	server.Stream(t, cfg)
	conn, err := publish.Connect(t.Context(), publish.Config{Name: "test", URL: server.URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return &setup{t: t, url: url, js: server.JetStream(t), conn: conn, read: testkit.Connect(t, url), now: testkit.Connect(t, url)}
}

func (s *setup) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func createdAt(n int) time.Time { return time.Date(2026, 1, 1, 0, n, 0, 0, time.UTC) }

// message returns what the bridge would have published for row n.
func message(n int) *nats.Msg {
	m := nats.NewMsg(fmt.Sprint("out.", n%10))
	m.Header.Set(event.HeaderMsgID, string(event.AppendMsgID(nil, "app", "public.outbox", event.AppendKey(nil, []byte(strconv.Itoa(n)), createdAt(n).UnixMicro()), "")))
	m.Header.Set(event.HeaderID, fmt.Sprint(n))
	m.Header.Set(event.HeaderAggregateType, "order")
	m.Header.Set(event.HeaderAggregateID, fmt.Sprint(n%10))
	m.Header.Set(event.HeaderPosition, "app/"+event.Position{Timeline: 1, Commit: decoder.LSN(1000 + n)}.String())
	m.Header.Set(event.HeaderCommittedAt, createdAt(n).Add(time.Second).Format(time.RFC3339Nano))
	return m
}

func (s *setup) put(messages ...*nats.Msg) {
	s.t.Helper()
	for _, m := range messages {
		testkit.Eventually(s.t, 10*time.Second, func() bool {
			ack, err := s.js.PublishMsg(s.t.Context(), m)
			if err != nil {
				s.t.Fatal(err)
			}
			return !ack.Duplicate // the duplicate window must pass before an id can be stored again
		}, "%s is stored", m.Header.Get(event.HeaderMsgID))
	}
}

func (s *setup) putRows(from, to int, except ...int) {
	s.t.Helper()
	for n := from; n <= to; n++ {
		if !slices.Contains(except, n) {
			s.put(message(n))
		}
	}
}

// compare returns the counts of the table, and the findings as "kind id". Missing rows come last, in their order.
func (s *setup) compare(change func(*missing.Comparison)) (missing.Counts, []string) {
	s.t.Helper()
	found, findings, err := s.tryCompare(change)
	if err != nil {
		s.t.Fatal(err)
	}
	defer found.Close()
	for m, err := range found.MissingOf("public.outbox") {
		if err != nil {
			s.t.Fatal(err)
		}
		findings = append(findings, "missing "+event.KeyID(m.Key))
	}
	return found.Tables[0], findings
}

func (s *setup) tryCompare(change func(*missing.Comparison)) (found *missing.Found, findings []string, err error) {
	s.t.Helper()
	ctx := s.t.Context()
	if s.tx != nil {
		_ = s.tx.Rollback(ctx)
	}
	tx, err := outboxsql.BeginRead(ctx, s.read)
	if err != nil {
		s.t.Fatal(err)
	}
	s.tx = tx
	st, err := s.conn.OpenStream(ctx, "OUT", []string{"out.>"})
	if err != nil {
		s.t.Fatal(err)
	}
	c := missing.Comparison{
		Source: "app", Tx: tx, Now: s.now, Upto: 1 << 40, Dir: s.t.TempDir(),
		Sides: []missing.TableAndStream{{Table: outboxsql.Spec{Table: &event.Table{Name: "public.outbox", Kind: event.KindEvent}}, Stream: st}},
		Each:  func(f *missing.Finding) { findings = append(findings, fmt.Sprintf("%s %s", f.Kind, f.ID)) },
	}
	if change != nil {
		change(&c)
	}
	found, err = missing.Compare(ctx, c)
	slices.Sort(findings)
	return found, findings, err
}

func late(m *nats.Msg, why string) *nats.Msg {
	m.Header.Set(event.HeaderLate, why)
	return m
}

func TestEveryPlantedFaultIsReportedWithItsID(t *testing.T) {
	s := newSetup(t, 1000, jetstream.StreamConfig{})
	s.putRows(1, 599, 101, 9, 100, 300)
	s.put(message(610), message(600)) // swapped
	s.putRows(601, 1000, 610)
	s.put(message(500), message(501)) // duplicated
	s.put(message(2001))              // belongs to no row
	otherKey := message(2002)         // belongs to no row, and its id does not fit the column's type
	otherKey.Header.Set(event.HeaderMsgID, "app/public.outbox/none")
	s.put(otherKey)
	foreign := message(1)
	foreign.Header.Set(event.HeaderMsgID, "other/public.outbox/1")
	s.put(foreign, late(message(300), "repair"))
	again := late(message(700), "replay")
	again.Header.Set(event.HeaderMsgID, again.Header.Get(event.HeaderMsgID)+";replay=run1")
	s.put(again)
	later := message(3000) // after the compared range
	later.Header.Set(event.HeaderPosition, "app/"+event.Position{Timeline: 1, Commit: 1 << 41}.String())
	s.put(later)

	counts, findings := s.compare(func(c *missing.Comparison) {
		c.Parked = func(table, key string) bool { return table == "public.outbox" && event.KeyID(key) == "9" }
	})
	if got, want := strings.Join(findings, ", "), "duplicated 500, duplicated 501, extra 2001, extra none, out of order 600, missing 100, missing 101"; got != want {
		t.Errorf("found %s\nwant  %s", got, want)
	}
	want := missing.Counts{
		Table: "public.outbox", Stream: "OUT", Rows: 1000, Messages: 997 + 6,
		Missing: 2, Extra: 2, Duplicated: 2, OutOfOrder: 1, Parked: 1, Late: 2, Redelivered: 1, Republished: 2, Unproven: 2,
	}
	if counts != want {
		t.Errorf("counted %+v\nwant    %+v", counts, want)
	}
}

func TestInitialCopyIsNotLate(t *testing.T) {
	s := newSetup(t, 2, jetstream.StreamConfig{})
	s.put(late(message(2), event.LateInitial), late(message(1), event.LateRepair))
	if counts, _ := s.compare(nil); counts.Late != 1 {
		t.Errorf("%+v", counts)
	}
}

func TestLargeTableIsComparedInLittleMemory(t *testing.T) {
	testkit.Long(t)
	heapFor := func(rows int) uint64 {
		s := newSetup(t, rows, jetstream.StreamConfig{})
		s.putRows(1, 100)
		var stats runtime.MemStats
		counts, findings := s.compare(func(c *missing.Comparison) {
			c.Parked = func(_, key string) bool { // it is asked while the row's part is in memory
				if event.KeyID(key) == "101" {
					runtime.GC()
					runtime.ReadMemStats(&stats)
				}
				return false
			}
		})
		if len(findings) != rows-100 {
			t.Fatalf("%d findings, %+v", len(findings), counts)
		}
		for i, got := range findings {
			if want := fmt.Sprint("missing ", 101+i); got != want {
				t.Fatalf("found %s, want %s", got, want)
			}
		}
		return stats.HeapAlloc
	}
	small := heapFor(200_000)
	large := heapFor(800_000)
	if large > small+1<<20 {
		t.Errorf("the heap grows from %d to %d bytes", small, large)
	}
}

func TestOnlyRowsInTheWindowAreCompared(t *testing.T) {
	s := newSetup(t, 400, jetstream.StreamConfig{})
	s.putRows(1, 400, 50, 150, 250, 350)
	for name, tc := range map[string]struct {
		window missing.Window
		rows   int64
		want   string
	}{
		"all":       {missing.Window{}, 400, "missing 50, missing 150, missing 250, missing 350"},
		"since":     {missing.Window{Since: createdAt(150)}, 251, "missing 150, missing 250, missing 350"},
		"until":     {missing.Window{Until: createdAt(150)}, 149, "missing 50"},
		"ids":       {missing.Window{FromID: "51", ToID: "250"}, 200, "missing 150, missing 250"},
		"aggregate": {missing.Window{Aggregate: "order/1"}, 40, ""},
		"another":   {missing.Window{Aggregate: "order/0"}, 40, "missing 50, missing 150, missing 250, missing 350"},
	} {
		counts, findings := s.compare(func(c *missing.Comparison) { c.Window = tc.window })
		if got := strings.Join(findings, ", "); got != tc.want || counts.Rows != tc.rows {
			t.Errorf("%s: %d rows, %s; want %d, %s", name, counts.Rows, got, tc.rows, tc.want)
		}
	}
	for _, bad := range []missing.Window{{FromID: "9999"}, {Aggregate: "order"}} {
		if _, _, err := s.tryCompare(func(c *missing.Comparison) { c.Window = bad }); err == nil {
			t.Errorf("%+v is accepted", bad)
		}
	}
}

func TestRowsOlderThanTheStreamAreNotMissing(t *testing.T) {
	s := newSetup(t, 100, jetstream.StreamConfig{MaxMsgs: 40})
	s.putRows(1, 100, 70) // the stream begins at row 60
	counts, findings := s.compare(nil)
	if got := strings.Join(findings, ", "); got != "missing 70" || counts.Rows != 41 || counts.Older != 59 {
		t.Errorf("%s, %+v", got, counts)
	}
	if counts, _ := s.compare(func(c *missing.Comparison) { c.Window.All = true }); counts.Missing != 60 || counts.Older != 0 {
		t.Errorf("with all: %+v", counts)
	}
}

// After a lost slot, only rows from NotBefore on can be missing.
func TestRowsOlderThanNotBeforeAreSkippedUnlessAllAreCompared(t *testing.T) {
	s := newSetup(t, 100, jetstream.StreamConfig{})
	s.putRows(1, 100, 20, 70)
	since := func(w missing.Window) func(*missing.Comparison) {
		return func(c *missing.Comparison) {
			c.NotBefore, c.Window = time.Date(2026, 1, 1, 0, 50, 0, 0, time.UTC), w
		}
	}
	if _, findings := s.compare(since(missing.Window{})); strings.Join(findings, ", ") != "missing 70" {
		t.Error(findings)
	}
	if _, findings := s.compare(since(missing.Window{All: true})); strings.Join(findings, ", ") != "missing 20, missing 70" {
		t.Error(findings)
	}
}

// The application may delete old rows. It is then unknown whether an old message belongs to a row.
func TestMessagesOlderThanTheTableAreNotExtra(t *testing.T) {
	s := newSetup(t, 100, jetstream.StreamConfig{})
	s.putRows(1, 100)
	testkit.Exec(t, s.url, "DELETE FROM outbox WHERE id <= 30 OR id = 60")
	counts, findings := s.compare(nil)
	if got := strings.Join(findings, ", "); got != "extra 60" || counts.BeforeTable != 30 {
		t.Errorf("%s, %+v", got, counts)
	}
}

// After a restore, the positions of lost events can lie beyond the end of the WAL, like those of rows that are too new for the snapshot.
func TestMessagesOfALostHistoryAreExtraWhateverTheirPosition(t *testing.T) {
	s := newSetup(t, 8, jetstream.StreamConfig{})
	s.putRows(1, 10)

	// A renumbered row has the same index as a change of format 1 that never had a row. The id of that change is its position.
	renumbered, rowless := message(11), message(12)
	position := event.Position{Timeline: 1, Commit: 1008, Index: 1 << 31}.String()
	renumbered.Header.Set(event.HeaderPosition, "app/"+position)
	rowless.Header.Set(event.HeaderPosition, "app/"+position)
	rowless.Header.Set(event.HeaderID, position)
	s.put(renumbered, rowless)

	_, findings := s.compare(func(c *missing.Comparison) { c.Upto, c.Sides[0].ForeignUpTo = 1009, 9 })
	if got := strings.Join(findings, ", "); got != "extra 11, extra 9" {
		t.Errorf("found %q", got)
	}
}

func TestRowsSupersededOnTheirSubjectAreNotMissing(t *testing.T) {
	s := newSetup(t, 100, jetstream.StreamConfig{MaxMsgsPerSubject: 1})
	s.putRows(1, 99) // row 100, the newest of its aggregate, is lost
	counts, findings := s.compare(func(c *missing.Comparison) { c.Window.All = true })
	if got := strings.Join(findings, ", "); got != "missing 100" || counts.Superseded != 89 {
		t.Errorf("%s, %+v", got, counts)
	}
}

func TestALiftedLimitExplainsOnlyTheRowsThatItHasReplaced(t *testing.T) {
	s := newSetup(t, 100, jetstream.StreamConfig{})
	s.putRows(41, 100, 55) // the limit has left the newest of the first 50 rows, and row 55 was lost later
	counts, findings := s.compare(func(c *missing.Comparison) { c.Window.All, c.Sides[0].SupersededUpTo = true, 10 })
	if got := strings.Join(findings, ", "); got != "missing 55" || counts.Superseded != 40 {
		t.Errorf("%s, %+v", got, counts)
	}
}

// TestCompareWorksWithoutAnOrderingColumn uses text ids, which do not order the rows. They are read in the order of created_at.
func TestCompareWorksWithoutAnOrderingColumn(t *testing.T) {
	unordered := func(s *setup) { testkit.Exec(t, s.url, "ALTER TABLE outbox ALTER id TYPE text") }
	t.Run("missing", func(t *testing.T) {
		s := newSetup(t, 20, jetstream.StreamConfig{})
		unordered(s)
		s.putRows(3, 20, 9, 10, 11)
		if _, findings := s.compare(nil); strings.Join(findings, ", ") != "missing 1, missing 2, missing 9, missing 10, missing 11" {
			t.Error(findings)
		}
	})
	t.Run("superseded", func(t *testing.T) { // no column shows which row of an aggregate is the newest
		s := newSetup(t, 20, jetstream.StreamConfig{MaxMsgsPerSubject: 1})
		unordered(s)
		s.putRows(11, 20)
		s.putRows(1, 1) // its transaction began before that of row 11, and committed after it
		if counts, findings := s.compare(func(c *missing.Comparison) { c.Window.All = true }); len(findings) > 0 || counts.Superseded != 10 {
			t.Errorf("%v, %+v", findings, counts)
		}
	})
}

func TestMissingRowsAreReadInOrderFromTheSnapshot(t *testing.T) {
	s := newSetup(t, 2500, jetstream.StreamConfig{})
	s.putRows(100, 400)
	var tx pgx.Tx
	found, _, err := s.tryCompare(func(c *missing.Comparison) { tx = c.Tx })
	if err != nil {
		t.Fatal(err)
	}
	defer found.Close()
	testkit.Exec(t, s.url, "DELETE FROM outbox WHERE id < 50") // the snapshot still sees them
	ids, err := s.readMissing(found, tx)
	var want []string
	for n := 1; n <= 2500; n++ {
		if n < 100 || n > 400 {
			want = append(want, fmt.Sprint(n))
		}
	}
	if err != nil || !slices.Equal(ids, want) {
		t.Fatalf("%v\n%v", err, ids)
	}
}

// readMissing returns the ids of the missing rows.
func (s *setup) readMissing(found *missing.Found, tx pgx.Tx) (ids []string, err error) {
	err = found.ReadMissing(s.t.Context(), tx, "public.outbox", 0, func(read outboxsql.Row) error {
		b, row := read.Binding, read.Values
		var ev event.Event
		if err := b.Fill(&ev, row); err != nil {
			return err
		}
		ids = append(ids, string(ev.ID))
		return nil
	})
	return ids, err
}

// A row without an id cannot be published, and has no message to be compared with. The rows after it can.
func TestMissingRowsAreReadDespiteRowsWithoutAnID(t *testing.T) {
	s := newSetup(t, 9, jetstream.StreamConfig{})
	testkit.Exec(t, s.url, `ALTER TABLE outbox DROP CONSTRAINT outbox_pkey, ADD seq bigint; ALTER TABLE outbox ALTER id DROP NOT NULL;
		UPDATE outbox SET seq = 10 * id; INSERT INTO outbox SELECT NULL, 'order', 1, 'e', '{}', now(), 10 * n + 5 FROM generate_series(1, 5, 2) n`)
	s.putRows(1, 6)
	var tx pgx.Tx
	found, _, err := s.tryCompare(func(c *missing.Comparison) { tx = c.Tx })
	if err != nil {
		t.Fatal(err)
	}
	defer found.Close()
	if ids, err := s.readMissing(found, tx); err != nil || !slices.Equal(ids, []string{"7", "8", "9"}) || found.Tables[0].WithoutID != 3 {
		t.Fatalf("%v, %v, %+v", ids, err, found.Tables[0])
	}
}

func TestEveryCountIsRestrictedToTheWindow(t *testing.T) {
	s := newSetup(t, 40, jetstream.StreamConfig{})
	s.putRows(1, 40, 2, 4, 12)
	again := late(message(6), event.LateReplay)
	again.Header.Set(event.HeaderMsgID, again.Header.Get(event.HeaderMsgID)+";replay=run1")
	s.put(message(12), message(3), message(45), again) // out of order, duplicated, extra and redelivered
	for name, tc := range map[string]struct {
		window missing.Window
		rows   int64
	}{
		"aggregate": {missing.Window{Aggregate: "order/1"}, 4},
		"time":      {missing.Window{Since: createdAt(20), Until: createdAt(30)}, 10},
		"table":     {missing.Window{Table: "public.other"}, 0},
	} {
		counts, findings := s.compare(func(c *missing.Comparison) { c.Window = tc.window })
		want := missing.Counts{Table: "public.outbox", Stream: "OUT", Rows: tc.rows, Messages: tc.rows, Unproven: 2}
		if counts != want || len(findings) > 0 {
			t.Errorf("%s: found %v and %+v", name, findings, counts)
		}
	}
	if _, findings := s.compare(func(c *missing.Comparison) { c.Window.Aggregate = "order/2" }); strings.Join(findings, ", ") != "out of order 12, missing 2" {
		t.Errorf("found %v", findings)
	}
}

func TestARowWhoseTimeHasChangedIsCountedAsRedated(t *testing.T) {
	s := newSetup(t, 10, jetstream.StreamConfig{})
	s.putRows(1, 9)
	testkit.Exec(t, s.url, "UPDATE outbox SET created_at = created_at + interval '1 s' WHERE id = 5")
	if counts, _ := s.compare(nil); counts.Missing != 2 || counts.Redated != 1 {
		t.Errorf("%+v", counts)
	}
}
