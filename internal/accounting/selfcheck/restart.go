package selfcheck

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	// mostRetried limits for how many outboxes a restart checks at once whether they can be verified now, if they could not before. That
	// keeps the restart fast. The first round checks all of them.
	mostRetried = 20
	// readsAtOnce is how many records readRecords requests from NATS at the same time.
	readsAtOnce = 16
)

// Resume prepares verification at a restart of the bridge. Like Begin, it takes a cut, so that the rows written from now on are compared.
// But it skips each outbox whose stored record is still valid, because the first round can go on from that record. That keeps a restart
// fast: a cut takes several statements, and waits for the table's lock.
func (r *Round) Resume(ctx context.Context, cp *publish.Checkpoint, described source.Described) {
	kept := r.Source.Kept()
	stored := r.readRecords(ctx, kept)
	var xid uint64
	// This query returns the next unused transaction id, without using it up. cutTable explains how.
	const next = "SELECT next::text::bigint + age(next::xid) FROM pg_snapshot_xmax(pg_current_snapshot()) AS next"
	if err := r.SQL.QueryRow(ctx, next).Scan(&xid); err != nil {
		return // the first round tries again, and reports what fails
	}
	indexes, err := outboxsql.FullIndexesOfAll(ctx, r.SQL, r.Source.OutboxNames())
	if err != nil {
		return
	}

	var anew, obstructed []*source.Outbox
	ends := map[string]streamEnd{}
	for i, o := range kept {
		if _, known := ends[o.StreamName]; !known {
			ends[o.StreamName] = r.openEnd(ctx, o.StreamName)
		}
		t := described.Fitting(o)
		switch v := stored[i]; {
		case v.Obstacle != "":
			obstructed = append(obstructed, o)
		case describesTable(v, t) && stillFinds(v.Scope.Column, t.FindersBy(indexes[t.Name])) && precedes(v, ends[o.StreamName], xid, cp):
			r.Tally.Follow(o.Table.Name, positionOf(v))
		default:
			anew = append(anew, o)
		}
	}

	rest := *r.Source
	rest.Outboxes = slices.Concat(anew, obstructed[:min(len(obstructed), mostRetried)])
	(&Round{Source: &rest, SQL: r.SQL, NATS: r.NATS, Tally: r.Tally}).Begin(ctx, cp)
}

// readRecords returns the record of verification of each outbox, in the order of outboxes. A record that cannot be read is zero, so
// Resume takes a new cut of its outbox.
func (r *Round) readRecords(ctx context.Context, outboxes []*source.Outbox) []records.Verified {
	stored := make([]records.Verified, len(outboxes))
	var reads errgroup.Group
	reads.SetLimit(readsAtOnce)
	for i, o := range outboxes {
		reads.Go(func() (err error) {
			stored[i], err = records.Of(r.Source, r.NATS).ReadVerified(ctx, o.Table.Name)
			return err
		})
	}
	_ = reads.Wait() // such an outbox gets a cut, which reads its record again
	return stored
}

// describesTable reports whether a record of verification still fits a table: the table, its id column, the type of the record's
// column and outboxes[].only are all unchanged. t is nil if the table does not fit the configuration, and the result is then false.
func describesTable(v records.Verified, t *outboxsql.Table) bool {
	if t == nil || v.Scope.Column == "" {
		return false
	}
	keys, err := t.KeyForm()
	keys.Time = outboxsql.KeyColumn{} // rows are compared by their ids alone
	now, was := outboxsql.Selection{Only: t.Only}, outboxsql.Selection{Only: v.Only}
	sameFilter := now.Within(was) && was.Within(now)
	return err == nil && v.Scope.Keys == keys && v.Scope.Type == t.TypeOf(v.Scope.Column) && sameFilter
}

// stillFinds reports whether the first round after a restart can still find new rows by column. If a migration makes that round choose
// another column, it may begin at that column's highest value, and the rows since the restart would never be compared. So false makes
// Resume take a cut at once.
func stillFinds(column string, finders []outboxsql.Finder) bool {
	if slices.ContainsFunc(finders, func(f outboxsql.Finder) bool { return f.Indexed }) {
		return slices.ContainsFunc(finders, func(f outboxsql.Finder) bool { return f.Indexed && f.Column == column })
	}
	return len(finders) > 0 && finders[0].Column == column
}

// precedes reports whether the last cut of v lies in the past of the present stream and database. The stream must be the same, and neither
// may be behind that cut. cp must show that no restore or loss was accepted since. If the result is false, Resume takes a new cut at once,
// and does not leave that to the first round. xid is the database's next transaction id.
func precedes(v records.Verified, end streamEnd, xid uint64, cp *publish.Checkpoint) bool {
	if end.err != nil {
		return false
	}
	sameStream := v.Scope.Stream == end.stream.Name && v.StreamCreated.Equal(end.created)
	nothingAccepted := v.Scope.Accepted == 0 && cp.AcceptedAt.IsZero()
	sameHistory := nothingAccepted || v.Scope.Accepted == cp.AcceptedAt.UnixMicro()
	return sameStream && sameHistory && v.Last.Seq <= end.last && v.Last.XID <= xid
}
