package selfcheck

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
)

// passResult is what a pass has shown about the rows that it has not found.
type passResult struct {
	// missing holds the ids of those that never had a message, or whose message was deleted.
	missing []string
	// lapse is the reason why nothing is known about the others. It is empty if there are none.
	lapse string
}

// NoProof is the result of ProvenFrom if the lack of a message proves nothing about any row.
const NoProof uint64 = math.MaxUint64

// ProvenFrom returns the transaction id from which a row without a message is missing. Such a row was written after a cut since which
// the stream's limits have removed no message, and since which nothing excuses a row. removed is the highest stream sequence that they may
// have removed, and excusedUpTo the time up to which rows may lack one for a known reason.
//
// With cuts at sequence 100 (transaction 7) and 200 (transaction 9), the result is 7 if removed is 50, 9 if it is 150, and NoProof if it is 250.
func ProvenFrom(removed uint64, excusedUpTo time.Time, cuts ...records.Cut) uint64 {
	xid := NoProof
	for _, cut := range cuts {
		if removed <= cut.Seq && excusedUpTo.Before(cut.At) {
			xid = min(xid, cut.XID)
		}
	}
	return xid
}

// classifyUnmatched decides about the rows that a pass has not found. It calls one missing only with proof. The oldest cut comes first.
func classifyUnmatched(r *rows, cuts ...records.Cut) (v passResult) {
	provenFrom := ProvenFrom(r.removed, r.excusedUpTo, cuts...)
	if r.tooMany {
		v.lapse = records.VerifyInDoubt
	}
	for id, xid := range r.unmatched {
		switch {
		case xid >= provenFrom:
			v.missing = append(v.missing, event.KeyID(id))
		case r.removed > cuts[0].Seq:
			v.lapse = records.VerifyRemoved
		default:
			v.lapse = records.VerifyInDoubt
		}
	}
	slices.Sort(v.missing)
	return v
}

// MissingRowsWarning is the message of the log when a round calls rows missing. The long suites fail if they find it.
const MissingRowsWarning = "new rows were not found in the stream"

// mostLogged is how many ids the log names.
const mostLogged = 20

// save classifies the unmatched rows of a pass, and records the result.
// It sets o.done after the last pass, and empties o.rows. The result is dropped if the record has moved on, or a row was forgotten, since the
// pass began. That is no error.
func (r *Round) save(ctx context.Context, o *outbox) error {
	began := o.record
	v := classifyUnmatched(&o.rows, began.Earlier, began.Last)
	// Once messages are removed, each further pass would read to the end of the stream in vain.
	o.done = o.rows.within.UpTo == o.highest || v.lapse == records.VerifyRemoved
	shortfall := r.countUncompared(o)
	o.flawed = o.flawed || len(v.missing) > 0 || v.lapse != ""
	o.lapse = cmp.Or(v.lapse, o.lapse)
	o.found += int64(len(o.rows.foundAt))

	outdated := false
	err := records.Of(r.Source, r.NATS).ChangeVerified(ctx, o.name, func(stored records.Verified) records.Verified {
		movedByAnother := stored.After != began.After || !stored.Last.At.Equal(began.Last.At)
		outdated = movedByAnother || !stored.Forgotten.Equal(began.Forgotten)
		if outdated {
			return stored
		}
		o.record = o.advance(stored, v, records.MostIDs(r.NATS))
		if shortfall > 0 {
			o.record.Uncompared = records.Uncompared{Rows: stored.Uncompared.Rows + shortfall, At: o.cut.At}
		}
		return o.record
	})
	if err == nil && !outdated {
		r.Tally.Saved(o.name, positionOf(o.record), o.done)
		r.logUncompared(o, began, shortfall)
	}

	switch {
	case outdated: // the next round compares these rows again
		o.done = true
	case len(v.missing) > 0:
		r.Source.Log.Warn(MissingRowsWarning, "table", o.name, "rows", len(v.missing), "ids", v.missing[:min(len(v.missing), mostLogged)],
			"hint", "tidegate status shows what to do")
	case v.lapse != "" && v.lapse != began.Lapse:
		r.Source.Log.Info("some new rows could not be verified", "table", o.name, "reason", v.lapse)
	}
	o.rows = rows{}
	return err
}

// advance returns the record after a pass. mostIDs limits the list of missing rows.
// o.done must say whether the pass was the last: only then do the cuts move. o.found, o.flawed and o.lapse must include the pass.
// It does not change o, because it is called again if another writer has changed the record.
func (o *outbox) advance(record records.Verified, v passResult, mostIDs int) records.Verified {
	if len(v.missing) > 0 {
		record.Missing = record.Missing.With(v.missing, o.rows.within, o.rows.seenAt, mostIDs)
	}
	if o.flawed { // the evidence begins anew
		record.Found = 0
		record.Since = o.cut.At
		record.Lapse = o.lapse
	}
	if !o.done {
		record.After = o.rows.within.UpTo
		record.ReadFrom = o.rows.mostlyBy
		return record
	}
	record.After = o.highest
	record.Columns = o.columns
	record.ReadFrom = o.cut.Seq
	record.Earlier, record.Last = record.Last, o.cut
	if o.found > 0 && !o.flawed {
		record.Found += o.found
		record.UpTo = o.cut.At
		record.Lapse = ""
	}
	return record
}
