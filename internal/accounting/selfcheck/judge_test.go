package selfcheck

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// LimitRows lets tests take several passes with few rows.
func (r *Round) LimitRows(most int) { r.mostRows = most }

func TestARowIsMissingOnlyWithProof(t *testing.T) {
	earlier := records.Cut{Seq: 10, XID: 100, At: time.Unix(1000, 0)}
	last := records.Cut{Seq: 20, XID: 200, At: time.Unix(2000, 0)}
	const missing = ""
	for _, c := range []struct {
		name         string
		xid, removed uint64
		excused      int64
		want         string
	}{
		{"it was written after the last cut", 200, 0, 0, missing},
		{"its transaction was open at the last cut", 100, 0, 0, missing},
		{"it is older than both cuts", 99, 0, 0, records.VerifyInDoubt},
		{"another record accounts for it", 0, 0, 0, records.VerifyInDoubt},
		{"a message from before its cut is gone", 200, 20, 0, missing},
		{"a message from after its cut is gone", 200, 21, 0, records.VerifyRemoved},
		{"a message is gone that may have preceded its commit", 199, 11, 0, records.VerifyRemoved},
		{"a row from before its cut was forgotten", 200, 0, 1999, missing},
		{"a row of its time was forgotten", 200, 0, 2000, records.VerifyInDoubt},
	} {
		got := classifyUnmatched(&rows{unmatched: map[string]uint64{"7": c.xid}, removed: c.removed, excusedUpTo: time.Unix(c.excused, 0)}, earlier, last)
		if got.lapse != c.want || (len(got.missing) == 1) != (c.want == missing) {
			t.Errorf("%s: got %+v, want the lapse %q", c.name, got, c.want)
		}
	}
}

func TestVerificationBeginsAnewAfterARestore(t *testing.T) {
	last := records.Cut{Seq: 20, XID: 200}
	for name, c := range map[string]struct{ cut, want records.Cut }{
		"nothing was restored":    {records.Cut{Seq: 21, XID: 201}, last},
		"NATS was restored":       {records.Cut{Seq: 19, XID: 201}, records.Cut{Seq: 19, XID: 201}},
		"PostgreSQL was restored": {records.Cut{Seq: 21, XID: 199}, records.Cut{Seq: 21, XID: 199}},
	} {
		o := &outbox{source: &source.Outbox{Table: &event.Table{}}, cut: c.cut}
		if got := o.resume(records.Verified{Last: last}).Last; got != c.want {
			t.Errorf("%s: it goes on from %+v", name, got)
		}
	}
}

func TestAPassCountsOnceIfItsRecordIsWrittenAgain(t *testing.T) {
	o := outbox{done: true, found: 2, rows: rows{foundAt: []uint64{1, 2}}}
	first := o.advance(records.Verified{}, passResult{}, 1)
	if again := o.advance(records.Verified{}, passResult{}, 1); again.Found != first.Found {
		t.Errorf("found %d rows, and then %d", first.Found, again.Found)
	}
}
