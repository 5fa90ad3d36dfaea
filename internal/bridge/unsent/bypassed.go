package unsent

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// countBypassed counts the rows that the slot has not sent, and that the stream lacks. Once there are none, it settles the boundary.
func (c *Counter) countBypassed(ctx context.Context, sql *pgx.Conn, conn *publish.Conn, o *source.Outbox, t *outboxsql.Table, last *counted) error {
	b, err := c.Source.Records(conn).ReadBoundary(ctx, o)
	if err == nil {
		b, err = t.Applicable(ctx, sql, b)
	}
	if err != nil || b.Unknown.All {
		return err
	}
	attached, err := t.Attachments(ctx, sql)
	if err == nil && len(attached)+len(b.Parts) > 0 {
		b, err = c.updateParts(ctx, sql, conn, o, t, b, attached)
	}
	if err != nil {
		return err
	}
	settlement := outboxsql.Settlement{Examined: b, Unsent: true, Unknown: c.Records && !last.compared && !b.Unknown.IsZero()}
	if t.Unsent(b) == "false" && !settlement.Unknown {
		last.found = nil
		return nil
	}
	if may, err := t.MayRead(ctx, sql); err != nil || !may {
		last.found = uncounted(t, b)
		return err
	}
	var activity outboxsql.Activity
	err = c.read(ctx, sql, func(tx pgx.Tx) (err error) {
		activity, err = t.Activity(ctx, tx)
		return err
	})
	if err != nil || last.holds(b, activity) {
		return err
	}
	defer last.timed()()
	last.boundary, last.updates, last.compared = b, -1, true
	read, lacking, err := c.compare(ctx, sql, conn, o, t, &settlement, false)
	if err == nil && c.Records && len(bypassed(t, lacking)) == 0 && (read > 0 || !b.Joined.IsZero() || settlement.Unknown || hasUnsentPart(b)) {
		if _, lacking, err = c.compare(ctx, sql, conn, o, t, &settlement, true); err == nil && len(bypassed(t, lacking)) == 0 {
			err = c.Source.Records(conn).ChangeBoundary(ctx, o, settlement.Apply)
		}
	}
	if lacking != nil {
		last.found, last.updates = bypassed(t, lacking), activity.Updates
	}
	return err
}

func hasUnsentPart(b outboxsql.Boundary) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(b.Parts)), func(part outboxsql.Attached) bool { return part.Unsent && part.StaleUntil == 0 })
}

// holds reports whether a count is not to be repeated yet. Only an update can requeue a row, so a large table is not read without one.
func (c *counted) holds(b outboxsql.Boundary, now outboxsql.Activity) bool {
	quiet := len(c.found) == 0 && now.Bytes > smallTable && now.Updates == c.updates && time.Since(c.at) < recountAfter
	return reflect.DeepEqual(b, c.boundary) && (quiet || c.rests())
}

// compare reads the rows of s.Examined, and returns how many there are, and those that the stream lacks. If the stream cannot be read, it
// returns all of them with the error. With settle, it also completes s, from the same snapshot.
func (c *Counter) compare(ctx context.Context, sql *pgx.Conn, conn *publish.Conn, o *source.Outbox, t *outboxsql.Table, s *outboxsql.Settlement, settle bool) (int, *missing.Keys, error) {
	keys := &missing.Keys{}
	err := c.read(ctx, sql, func(tx pgx.Tx) (err error) {
		if err = readKeys(ctx, tx, t, s.Examined, s.Unknown, keys); err == nil && settle {
			err = s.Prepare(ctx, tx, t, source.MostIDs(conn))
		}
		return err
	})
	if err != nil {
		return 0, nil, err
	}
	read := len(keys.Labels)
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	err = DropStored(ctx, c.Source, conn, o, keys)
	s.Unknown = s.Unknown && keys.Count(Unproven) == 0 && !keys.Incomplete[Unproven]
	return read, keys, err
}

// updateParts examines the partitions that were attached since the boundary was stored, and returns the boundary with them.
func (c *Counter) updateParts(ctx context.Context, sql *pgx.Conn, conn *publish.Conn, o *source.Outbox, t *outboxsql.Table, b outboxsql.Boundary, attached []outboxsql.Attachment) (outboxsql.Boundary, error) {
	var parts map[uint32]outboxsql.Attached
	err := c.read(ctx, sql, func(tx pgx.Tx) (err error) {
		parts, err = examineParts(ctx, tx, t, b, attached, c.Began)
		return err
	})
	if err == nil && c.Records && !maps.Equal(parts, b.Parts) {
		err = c.Source.Records(conn).ChangeBoundary(ctx, o, withParts(b, parts))
	}
	for _, part := range parts {
		c.StaleUntil = max(c.StaleUntil, part.StaleUntil)
	}
	b.Parts = parts
	return b, err
}

// readKeys reads the rows of a boundary, each with its reason.
func readKeys(ctx context.Context, tx pgx.Tx, t *outboxsql.Table, b outboxsql.Boundary, unknown bool, keys *missing.Keys) error {
	for oid, part := range b.Parts {
		if !part.Unsent {
			continue
		}
		where, err := outboxsql.InPartition(ctx, tx, oid)
		if err == nil {
			err = keys.Read(ctx, tx, t, outboxsql.And(where, t.Unfinished()), reasonOf(part))
		}
		if err != nil {
			return err
		}
	}
	for _, where := range t.RequeuedByIndex(b) {
		if err := keys.Read(ctx, tx, t, where, Requeued); err != nil {
			return err
		}
	}
	if err := keys.Read(ctx, tx, t, t.PendingIn(b.Joined), Added); err != nil || !unknown {
		return err
	}
	return keys.Read(ctx, tx, t, t.PendingIn(b.Unknown), Unproven)
}

// DropStored removes from keys the rows of an outbox that have a message, or that are parked or discarded.
func DropStored(ctx context.Context, src *source.Source, conn *publish.Conn, o *source.Outbox, keys *missing.Keys) error {
	if len(keys.Labels) == 0 {
		return nil
	}
	parked, err := src.Records(conn).ParkedRows(ctx)
	if err != nil {
		return err
	}
	maps.DeleteFunc(keys.Labels, func(key, _ string) bool { return parked(o.Table.Name, key) })
	st, err := conn.OpenStream(ctx, o.StreamName, src.Subjects(o.StreamName))
	if err != nil {
		return err
	}
	return keys.DropStored(ctx, st, src.Config.Source.Name, o.Table.Name)
}
