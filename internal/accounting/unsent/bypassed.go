package unsent

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Boundary returns the boundary that applies to an outbox, with the partitions that were attached since it was stored.
// With MayRecord it also stores these partitions: see updateParts.
func (c *Counter) Boundary(ctx context.Context, sql *pgx.Conn, conn *publish.Conn, o *source.Outbox, t *outboxsql.Table) (outboxsql.Boundary, error) {
	b, err := records.Of(c.Source, conn).ReadBoundary(ctx, o)
	if err != nil {
		return b, err
	}
	if b, err = b.Applicable(ctx, sql, t); err != nil || b.Unproven.All {
		return b, err
	}
	return c.withAttached(ctx, sql, conn, o, t, b)
}

// readBoundary returns the boundary that applies to an outbox, with the partitions that were attached since it was stored. Unlike
// Counter.Boundary, it uses the catalog entries that the round has read, and the record of verification that the caller has.
func (r *round) readBoundary(ctx context.Context, o *source.Outbox, t *outboxsql.Table, verified records.Verified) (outboxsql.Boundary, error) {
	b, err := records.Of(r.Source, r.conn).ReadBoundaryWith(ctx, o, verified)
	if err != nil {
		return b, err
	}
	surveyed := r.surveyed[t.Name]
	b, err = b.ApplicableTo(ctx, r.sql, t, surveyed)
	if concernsParts := surveyed.HasParts || len(b.Parts) > 0; err != nil || b.Unproven.All || !concernsParts {
		return b, err
	}
	return r.withAttached(ctx, r.sql, r.conn, o, t, b)
}

// withAttached returns b with an entry for each partition that is attached to the table now. If b lacks one, or lists one that may
// have unsent rows, it examines them: see updateParts. b must apply to the table.
func (c *Counter) withAttached(ctx context.Context, sql *pgx.Conn, conn *publish.Conn, o *source.Outbox, t *outboxsql.Table, b outboxsql.Boundary) (outboxsql.Boundary, error) {
	attached, err := outboxsql.Attachments(ctx, sql, t.Name)
	if err != nil || listsAllAsSent(b, attached) {
		return b, err
	}
	return c.updateParts(ctx, sql, conn, o, t, b, attached)
}

// countBypassed counts the rows that the slot has not sent and that have no message, into last.found. The outbox's boundary says which rows
// to look at. The first case that applies decides:
//
//   - No boundary applies to the table: last.found stays as it is.
//   - The boundary has no unsent rows, and no unproven rows are to be searched for: last.found is cleared.
//   - The role may not read the table: the report comes from the boundary alone.
//   - The last count is recent enough: it stays.
//   - The count needs a scan, and this is a command and not the bridge: the report comes from the boundary alone.
//   - Otherwise recount reads the rows. Its result is complete only at the end of the round.
func (r *round) countBypassed(ctx context.Context, o *source.Outbox, t *outboxsql.Table, verified records.Verified, last *counted) error {
	c, sql, conn := r.Counter, r.sql, r.conn
	b, err := r.readBoundary(ctx, o, t, verified)
	if err != nil || b.Unproven.All {
		return err
	}
	c.Skipped = append(c.Skipped, skipped(t, b.Skipped)...)

	losses := Losses{Source: c.Source, SQL: sql, NATS: conn, Outbox: o}
	unproven := b.UnprovenRows(t)
	// Searching the stream for unproven rows is costly. So only the active bridge does it, and only once for the same set of rows.
	hasUnproven := unproven != "false" // unproven is an SQL condition, and "false" selects no row
	searchUnproven := c.MayRecord && hasUnproven && unproven != last.searched
	if len(notSent(t, b)) == 0 && !searchUnproven {
		last.found = nil
		return c.noteLost(ctx, losses, verified, &missing.Keys{}, last)
	}

	if !r.surveyed[t.Name].MayRead {
		last.found = uncounted(t, b)
		c.noteUncounted(t.Name, "are not counted, because the role may not read the table")
		return nil
	}
	var activity outboxsql.Activity
	err = c.read(ctx, sql, func(tx pgx.Tx) (err error) {
		activity, err = outboxsql.ReadActivity(ctx, tx, t.Name)
		return err
	})
	if err != nil {
		return err
	}

	reusable := last.isReusable(b, activity)
	changed := activity.Updates != last.updates
	way := last.access
	mayHaveNewIndex := changed && way == unindexed
	if !reusable || mayHaveNewIndex {
		if way, err = c.chooseAccess(ctx, sql, t, b, activity.Bytes); err != nil {
			return err
		}
	}
	if reusable && way == last.access {
		switch {
		case last.updates == unknownUpdates:
			c.noteUncounted(t.Name, "are not counted, because the last attempt failed")
		case changed && way.scans():
			c.noteUncounted(t.Name, "were last counted at "+last.at.UTC().Format(time.DateTime)+" UTC, because "+way.why())
		}
		return nil
	}

	last.access = way
	last.bytes = activity.Bytes
	if way.scans() && !c.MayRecord { // only the bridge scans, because it remembers its last count and can pause between two
		last.found = unscanned(t, b)
		c.noteUncounted(t.Name, "are counted only by an active bridge, because "+way.why())
		return nil
	}
	x := examination{round: r, outbox: o, table: t, boundary: b, access: way, last: last}
	x.recount(ctx, activity, verified, searchUnproven)
	return nil
}

// recount looks for the messages of the boundary's unsent rows, and puts the result into e.last. With MayRecord, it also updates the
// records. If every row has a message, it clears them from the boundary: see settle, which also gets searchUnproven.
//
// If the stream cannot be read, last.found has every row that was not found by then. A failed attempt is timed too, so it is throttled like
// any other.
func (e *examination) recount(ctx context.Context, activity outboxsql.Activity, verified records.Verified, searchUnproven bool) {
	t, b, last := e.table, e.boundary, e.last
	last.boundary = b
	last.updates = unknownUpdates
	last.took = 0

	e.compare(ctx, nil, func(read int, lacking *missing.Keys, err error) error {
		if lacking != nil {
			last.found = bypassed(t, b, lacking)
			last.updates = activity.Updates
		}
		if err == nil {
			stop := last.timed()
			err = e.noteLost(ctx, Losses{Source: e.Source, SQL: e.sql, NATS: e.conn, Outbox: e.outbox}, verified, lacking, last)
			stop()
		}

		listsUnsent := read > 0 || !b.AddedOutbox.IsZero() || hasUnsentPart(b)
		outdated := listsUnsent || b.RewrittenBefore > 0
		switch {
		case err != nil || !e.MayRecord:
			return err
		case len(last.found) > 0:
			return errors.Join(e.recordRequeued(ctx, lacking), e.dropFound(ctx, lacking))
		case outdated || searchUnproven || !b.Missing.IsZero():
			last.searched = b.UnprovenRows(t)
			e.settle(ctx, searchUnproven)
		}
		return nil
	})
}

func hasUnsentPart(b outboxsql.Boundary) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(b.Parts)), func(part outboxsql.Attached) bool { return part.Unsent && part.StaleUntil == 0 })
}

// isReusable reports whether the last count can stand for a new one. The boundary must be unchanged. Then it can while counting is
// throttled. It also can for recountAfter if it found nothing in a large table that has had no UPDATE since: only an UPDATE can make an old
// row pending again.
func (c *counted) isReusable(b outboxsql.Boundary, now outboxsql.Activity) bool {
	largeAndUnchanged := now.Bytes > outboxsql.SmallTable && now.Updates == c.updates
	quiet := len(c.found) == 0 && largeAndUnchanged && time.Since(c.at) < recountAfter
	return reflect.DeepEqual(b, c.boundary) && (quiet || c.isThrottled())
}

// listsAllAsSent reports whether the boundary says of every attached partition that the slot has sent all its rows, so that none needs
// to be examined. It is false if a partition was attached or detached since, or waits for a new walsender.
func listsAllAsSent(b outboxsql.Boundary, attached []outboxsql.Attachment) bool {
	needsLook := func(a outboxsql.Attachment) bool {
		part := b.Parts[a.OID]
		return part.Token != a.Token || part.Unsent || part.PassedOver || part.StaleUntil != 0
	}
	return len(attached) == len(b.Parts) && !slices.ContainsFunc(attached, needsLook)
}

// updateParts examines the partitions that were attached since the boundary was stored, and returns the boundary with them.
// With MayRecord it stores them. It also raises c.StaleUntil.
func (c *Counter) updateParts(ctx context.Context, sql *pgx.Conn, conn *publish.Conn, o *source.Outbox, t *outboxsql.Table, b outboxsql.Boundary, attached []outboxsql.Attachment) (outboxsql.Boundary, error) {
	var parts map[uint32]outboxsql.Attached
	err := c.read(ctx, sql, func(tx pgx.Tx) (err error) {
		parts, err = examineParts(ctx, tx, t, b, attached, c.Began, outboxsql.IgnoresAttach(sql))
		return err
	})
	if err == nil && c.MayRecord && !maps.Equal(parts, b.Parts) {
		err = records.Of(c.Source, conn).Under(slotlock.None).ChangeBoundary(ctx, o, withParts(b, parts))
	}
	for _, part := range parts {
		c.StaleUntil = max(c.StaleUntil, part.StaleUntil)
	}
	b.Parts = parts
	return b, err
}
