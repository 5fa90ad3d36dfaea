package missing

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// All rows are in one bucket, as a share of those of a large table are. Every tenth has no message, and every third one of format 1.
func TestABucketThatIsSplitYieldsItsMissingRowsInOrder(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	of := TableAndStream{Table: outboxsql.Spec{Table: &event.Table{Name: "t"}}, Stream: &publish.Stream{}}
	r := &run{
		Comparison: &Comparison{Dir: t.TempDir(), Memory: &Memory{}},
		found:      &Found{Tables: make([]Counts, 1), sides: []*side{{facts: &facts{table: &table{TableAndStream: of}}}}},
	}
	must(r.createFiles(t.Context()))
	defer discard(r.rows, r.found.missing, r.Memory.messages, r.Memory.positions)

	var want, got []MissingRow
	for n := uint64(1); n <= partRecords*3/2; n++ {
		key := keyAt(fmt.Sprint(n), 1)
		p := pair{ordinal: int64(n), at: outboxsql.Address{Table: n % 7, Row: n}}
		row := p.numbers()
		must(r.rows.addTo(0, []byte(key), row[:]...))
		if n%10 == 0 {
			want = append(want, MissingRow{p.ordinal, key, p.at})
			continue
		}

		must(r.Memory.positions.addTo(0, []byte(key), 0, n, 1, 100, n, n%7*buckets))
		if n%3 == 0 {
			key = undated(key)
		}
		m := message{storedKey: storedKey{at: hour(1)}, seq: n}
		stored := m.numbers()
		must(r.Memory.messages.addTo(0, []byte(key), stored[:]...))
	}
	for aggregate := range uint64(7) { // the first change of the transaction is stored last
		must(r.Memory.positions.addTo(0, nil, 0, 9000+aggregate, 1, 100, 0, aggregate*buckets))
	}

	must(r.joinBucket(t.Context(), 0, nil))
	must(r.checkOrder(t.Context()))
	for row, err := range r.found.MissingOf("t") {
		must(err)
		got = append(got, row)
	}
	if counts := r.found.Tables[0]; !slices.Equal(got, want) || counts.Missing != int64(len(want)) || counts.OutOfOrder != 7 {
		t.Errorf("%d rows, want %d in order; %+v", len(got), len(want), counts)
	}
}
