package explain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// explainKey explains a row of a published table. Unlike an outbox row it has many messages, so a parked change takes precedence.
func (e *explaining) explainKey(ctx context.Context) error {
	out := e.out
	out.IsKey = true
	ledger, err := records.Of(e.Source, e.conn).ReadLedger(ctx)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	searched, err := e.readKey(ctx, ledger.Tables[out.Table].Signature.Geometry)
	if err != nil {
		return err
	}

	if err := e.findParkedChange(ctx); err != nil {
		return errorpolicy.FromNATS(err)
	}
	e.blocked = out.Parked != nil
	newest, err := e.findChanges(ctx)
	if lost := (*publish.LostError)(nil); errors.As(err, &lost) {
		out.Notes = append(out.Notes, "there is no stream "+out.Stream)
	} else if err != nil {
		return errorpolicy.FromNATS(err)
	}
	if s := ledger.Status(out.Table); s.State != changes.Streaming {
		out.Notes = append(out.Notes, strings.TrimSuffix("the table's state is "+s.State+": "+s.Problem, ": "))
	}

	switch {
	case out.Parked != nil:
		out.State, out.Detail = string(out.Parked.State), strings.TrimSuffix("a change of this key is "+string(out.Parked.State)+": "+parking.Readable(out.Parked.Reason), ": ")
	case newest != nil:
		out.State, out.MsgID = StatePublished, newest.MsgID()
		out.Detail = e.describeNewest(newest, searched && !out.InTable)
	case out.InTable:
		out.State = StateUnknown
		out.Detail = "stream " + out.Stream + " has no message about this key: it is not published yet, was in no snapshot (slot.snapshot: skip), " +
			"or its messages were removed; tidegate snapshot " + out.Table + " publishes every row"
	default:
		e.conclude(nil, false)
	}
	return nil
}

// describeNewest says what the newest message about the key means, and whether another is to come. absent means that the table lacks the row.
func (e *explaining) describeNewest(m *publish.Message, absent bool) string {
	where := fmt.Sprintf("at sequence %d of stream %s", m.Seq, e.out.Stream)
	text := fmt.Sprintf("the newest message about this key is %q, %s", actionOf(m), where)
	if actionOf(m) == changes.SnapshotEnd {
		text = fmt.Sprintf("a complete snapshot lacks this row, so consumers delete it at the marker %q, %s", changes.SnapshotEnd, where)
	}

	switch {
	case absent && actionOf(m) == changes.SnapshotEnd:
		return text
	case absent && leavesRow(m):
		return text + ", but the row was not found in the table: its removal is still on its way, or the stream does not have it; " +
			"if none arrives, tidegate snapshot " + shquote.Word(e.out.Table) + " lets consumers delete the row"
	}
	return text + "; later changes may still be on their way"
}

// readKey looks for the row in its table, and spells its key as messages do. geometry is the column that the checkpoint records, or "".
// A table that cannot be published is not searched, and gets a note. A malformed key is a usage error. A missing row leaves InTable false.
func (e *explaining) readKey(ctx context.Context, geometry string) (searched bool, _ error) {
	t := *e.outbox.Changes // a copy, because the console explains several rows at once
	t.Geometry = cmp.Or(t.Geometry, geometry)
	shape, err := e.Source.ReadShape(ctx, e.sql, &t)
	if refused := (*slot.RefusedError)(nil); errors.As(err, &refused) {
		e.out.Notes = append(e.out.Notes, "the table was not searched: "+err.Error())
		return false, nil
	} else if err != nil {
		return false, err
	}
	invalid := &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("explain %q: not a valid key for %s", e.out.ID, e.out.Table),
		Hint: "write it as the header Tidegate-Aggregate-Id does: 42, or {7,north} for several columns",
	}
	key := []string{e.out.ID}
	if len(shape.Key) > 1 && (e.sql.QueryRow(ctx, "SELECT $1::text::text[]", e.out.ID).Scan(&key) != nil || len(key) != len(shape.Key)) {
		return false, invalid
	}
	chunk, err := catalog.ReadChunk(ctx, e.sql, catalog.ChunkQuery{Shape: shape, Keys: [][]string{key}, Rows: 1, MaxRow: 1}) // only the key
	if pg := (*pgconn.PgError)(nil); errors.As(err, &pg) && strings.HasPrefix(pg.Code, "22") {
		return false, invalid
	}
	if err == nil && len(chunk.Rows) > 0 {
		e.out.InTable, e.out.ID = true, string(shape.AppendKey(nil, chunk.Rows[0]))
	} else if err == nil && len(shape.Only) > 0 {
		e.out.Notes = append(e.out.Notes, "only the rows that tables[].only selects were searched")
	}
	return err == nil, err
}

// findParkedChange sets Parked to the earliest unresolved change of the key, if there is one. Each discarded change gets a note.
func (e *explaining) findParkedChange(ctx context.Context) error {
	rows, err := parking.List(ctx, e.conn, e.Source.Config.Source.Name)
	if err != nil {
		return err
	}
	for _, r := range slices.Backward(rows) {
		switch {
		case r.Table != e.out.Table || !r.HasAggregateID(e.out.ID):
		case r.State.Unresolved():
			e.out.Parked = r
		case r.State == parking.Discarded:
			e.out.Notes = append(e.out.Notes, fmt.Sprintf("a change of this key was discarded: tidegate parked show %d", r.Queue))
		}
	}
	return nil
}
