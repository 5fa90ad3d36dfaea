package missing

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The first message is of row 100, which is dated at hour 4, and was stored 36 seconds later. Three transactions have written the other rows:
// an older one, that of row 100, and a newer one. Each has written four rows with a lower id, and four with a higher one. Of these four, one is
// dated before row 100, one before its message, one after that, and one in the future.
func TestARowIsNewerThanTheFirstMessageOnlyIfTwoHintsAgree(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn := testkit.Connect(t, url)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, id := range map[string]string{"counted": "bigserial", "assigned": "bigint", "unordered": "text"} {
		must(conn.Exec(t.Context(), "CREATE TABLE "+name+" (id "+id+", created_at timestamptz, aggregate_type text, aggregate_id text, event_type text, payload text)"))
	}
	var xids [3]uint64
	for i := range xids {
		must(nil, conn.QueryRow(t.Context(), `WITH r AS (SELECT id, at FROM unnest('{50,150}'::int[]) id, unnest($1::timestamptz[]) at ORDER BY 1, 2),
			a AS (INSERT INTO counted TABLE r), b AS (INSERT INTO assigned TABLE r), c AS (INSERT INTO unordered TABLE r)
			SELECT pg_current_xact_id()::text::bigint`, []time.Time{hour(3), hour(4.005), hour(5), hour(100)}).Scan(&xids[i]))
	}
	tx, err := outboxsql.BeginRead(t.Context(), conn)
	must(tx, err)

	updateFirst := func(f *facts) {
		f.stream.firstRows = slices.Repeat(f.stream.firstRows, 2)
		f.stream.firstRows[0].xid = xids[2]
	}
	for _, c := range []struct {
		want, table, name string
		change            func(*facts)
	}{
		{".... ..nn  ..n. .nnn  ..n. nnnn", "counted", "a sequence", func(*facts) {}},
		{".... ....  ..nn .nnn  .nnn .nnn", "assigned", "ids of the application", func(*facts) {}},
		{".... ....  ..nn ..nn  .nnn .nnn", "unordered", "no order", func(*facts) {}},
		{".... ....  ..nn ..nn  .nnn .nnn", "unordered", "one of the first rows was updated", updateFirst},
		{".... ....  ..nn ..nn  ..nn ..nn", "unordered", "the first row was copied", func(f *facts) { f.stream.firstRows[0].copied = true }},
		{".... ....  ..nn ..nn  ..nn ..nn", "unordered", "it is backdated", func(f *facts) { f.stream.firstRows[0].ready = hour(1) }},
		{".... ....  ...n ...n  ...n ...n", "unordered", "it is dated ahead", func(f *facts) { f.stream.firstRows[0].ready = hour(6) }},
		{".... ....  ...n ...n  .nnn .nnn", "unordered", "other rows are dated ahead", func(f *facts) { f.ahead = 2 * time.Hour }},
		{".... ....  ...n ...n  ...n ...n", "unordered", "the dates were added later", func(f *facts) { f.As.Redated = hour(6) }},
		{"nn.. nn..  nnnn nnnn  nnnn nnnn", "unordered", "the stream began earlier", func(f *facts) { f.stream.FirstAt = hour(2) }},
		{".... ....  ..nn ..nn  .nnn .nnn", "unordered", "but rows were skipped", func(f *facts) { f.stream.FirstAt, f.request.fromFirstMessage = hour(2), true }},
		{".... ....  ..nn ..nn  .nnn .nnn", "unordered", "or superseded", func(f *facts) { f.stream.FirstAt, f.Stream.MaxMsgsPerSubject = hour(2), 1 }},
	} {
		spec := outboxsql.Spec{Table: &event.Table{Name: "public." + c.table, Kind: event.KindEvent}}
		opened, err := openTable(t.Context(), tx, TableAndStream{Table: spec, Stream: &publish.Stream{}}, Window{})
		must(opened, err)
		first := firstRow{xid: xids[1], ctid: "(0,1)", ready: hour(4)}
		first.at = hour(4.01)
		if opened.ordered {
			first.orderValues = []string{"100"}
		}
		if opened.counter() != "" {
			first.counter = "100"
		}
		f := &facts{table: opened, snapshot: snapshot{at: hour(13)}}
		f.stream = streamFacts{State: publish.State{First: 3, FirstAt: first.at}, firstRows: []firstRow{first}}
		c.change(f)

		var got string
		letter := "CASE WHEN " + f.beginning(rowsAtRisk{}).since + " THEN 'n' ELSE '.' END"
		must(nil, tx.QueryRow(t.Context(), "SELECT string_agg("+letter+", '' ORDER BY ctid)"+f.sql.From()).Scan(&got))
		if got != strings.ReplaceAll(c.want, " ", "") {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

// The columns are: a stream that has all its messages, a trimmed one, one after an accepted loss, and a message from before a move.
func TestOnlyAMessageInItsTurnShowsWhereATableBegins(t *testing.T) {
	situations := [...]facts{
		{table: &table{}},
		{table: &table{}, stream: streamFacts{State: publish.State{First: 2}}},
		{table: &table{TableAndStream: TableAndStream{Accepted: hour(1)}}},
		{table: &table{TableAndStream: TableAndStream{As: PublishedAs{Moved: hour(3)}}}},
	}
	for _, c := range []struct {
		late, run string
		want      [4]bool
	}{
		{"", "", [4]bool{true, true, true, false}},
		{event.LateInitial, "", [4]bool{true, true, true, false}},
		{event.LateRepair, "", [4]bool{true, false, true, false}},
		{event.LateReplay, "", [4]bool{true, false, true, false}},
		{event.LateReplay, "monday", [4]bool{true, false, false, false}},
		{event.LateParked, "", [4]bool{true, false, false, false}},
	} {
		r := run{Comparison: &Comparison{}}
		m := r.describe(0, &publish.Message{At: hour(2), Header: nats.Header{event.HeaderLate: {c.late}}}, &event.MsgID{Run: c.run})
		for i := range situations {
			if got := situations[i].canBeginAt(&m); got != c.want[i] {
				t.Errorf("late %q, run %q, column %d: got %t", c.late, c.run, i, got)
			}
		}
	}
}

// The table is sent in order. Rows 110, 150 and 900 were stored half a second, 20 seconds and two minutes after the first message.
func TestTheEdgeEndsAtTheRowsThatWereStoredLater(t *testing.T) {
	t.Parallel()
	s := side{facts: newTwelveRows(t).facts()}
	e := &edgeEvidence{end: math.MaxInt64, peerAge: math.MaxUint64, lowestStored: map[uint64]rank{}}
	e.addStored(&pair{rowNumber: 110, age: 50}, time.Second/2)
	e.addStored(&pair{rowNumber: 100, age: 60}, 0)
	for _, later := range []int64{10, 0, 20} {
		e.addStored(&pair{rowNumber: 150 + later, storedAggregate: 1}, 20*time.Second)
		e.addStored(&pair{rowNumber: 900 + later}, 2*time.Minute)
	}

	for _, c := range []struct {
		row         pair
		polls, want bool
	}{
		{pair{rowNumber: 149, aggregateID: 1}, false, true},
		{pair{rowNumber: 151, aggregateID: 1}, false, false},
		{pair{rowNumber: 899, aggregateID: 2}, false, true},
		{pair{rowNumber: 901, aggregateID: 2}, false, false},
		{pair{rowNumber: 109, aggregateID: 2}, true, true},
		{pair{rowNumber: 111, aggregateID: 2, age: 50}, true, true},
		{pair{rowNumber: 111, aggregateID: 2, age: 49}, true, false},
	} {
		s.sql.Marks = c.polls
		if s.isAtEdge(&c.row, e) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
