package selfcheck

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
)

// passResult is the verdict on the rows for which a pass has found no message.
type passResult struct {
	// missing holds the ids of the rows that are proven to be missing. Their message cannot have expired: it was never stored, or someone
	// has deleted it.
	missing []string
	// lapse is the reason why the other rows without a message are not called missing, such as records.VerifyRemoved. It is empty if there
	// are no such rows.
	lapse string
}

// NoProof is above every transaction id. ProvenFrom returns it if the lack of a message proves nothing about any row.
const NoProof uint64 = math.MaxUint64

// ProvenFrom returns the lowest transaction id for which "no message was found" proves that a row is missing. For an older row, the message
// may simply have expired, and reporting it would be a false alarm.
//
// The message of a row that was written after a cut comes after the cut's stream sequence. So a cut gives proof if two things hold:
//
//   - The stream's limits have removed no message after it. removed is the highest sequence that they may have removed.
//   - It is later than excusedUpTo. Up to that time, rows may lack a message on purpose, for example because an operator dismissed them.
//
// With cuts at sequence 100 (transaction 7) and 200 (transaction 9), the result is 7 if removed is 50, 9 if it is 150, and NoProof if it is
// 250.
func ProvenFrom(removed uint64, excusedUpTo time.Time, cuts ...records.Cut) uint64 {
	xid := NoProof
	for _, cut := range cuts {
		if removed <= cut.Seq && excusedUpTo.Before(cut.At) {
			xid = min(xid, cut.XID)
		}
	}
	return xid
}

// classifyUnmatched sorts the rows for which a pass has found no message. A row is missing only if ProvenFrom gives proof. For the others,
// the result's lapse says why they could not be verified. cuts must begin with the oldest.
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

// MissingRowsWarning is the text that a round logs when it calls rows missing. It is exported for the long tests, which fail if a
// bridge has logged it.
const MissingRowsWarning = "new rows were not found in the stream"

// mostLogged is how many ids of missing rows that warning names at most.
const mostLogged = 20

// save decides which rows of a pass are missing, and writes the result to the outbox's record. It sets o.done after the last pass, and
// empties o.rows.
//
// The result is dropped, without an error, in two cases. Another process may have advanced the record since the pass began. Or an operator
// may have forgotten a discarded row, which this pass would wrongly call missing.
func (r *Round) save(ctx context.Context, o *outbox) error {
	began := o.record
	v := classifyUnmatched(&o.rows, began.Earlier, began.Last)
	// This is the last pass if it has reached the cut. It also is if the stream has removed messages of these rows. Each further pass
	// would then read to the end of the stream without finding all of its rows.
	o.done = o.rows.within.UpTo == o.highest || v.lapse == records.VerifyRemoved
	shortfall := r.countUncompared(o)
	o.flawed = o.flawed || len(v.missing) > 0 || v.lapse != ""
	o.lapse = cmp.Or(v.lapse, o.lapse)
	o.found += int64(len(o.rows.foundAt))

	outdated := false
	err := records.Of(r.Source, r.NATS).Under(slotlock.None).ChangeVerified(ctx, o.name, func(stored records.Verified) records.Verified {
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

// advance returns the record with the result of a pass. mostIDs limits the list of missing rows. After a pass that is not the last, only
// the position moves. After the last one (o.done), the round's cut becomes Last, and the found rows are added to the count.
//
// The caller must have added the pass to o.found, o.flawed and o.lapse. advance does not change o, because it runs again if another process
// has written the record meanwhile.
func (o *outbox) advance(record records.Verified, v passResult, mostIDs int) records.Verified {
	if len(v.missing) > 0 {
		record.Missing = record.Missing.With(v.missing, o.rows.within, o.rows.seenAt, mostIDs)
	}
	if o.flawed { // Found counts only the rows since the last one that was missing or in doubt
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
