package earlier

import (
	"cmp"
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Search looks in NATS and in the outboxes for signs that a source was published before, perhaps under another name.
type Search struct {
	source  *source.Source
	conn    *publish.Conn
	records records.Store
}

// In returns a Search for the traces of src in the NATS server of conn. It reads nothing yet.
func In(src *source.Source, conn *publish.Conn) Search {
	return Search{src, conn, records.Of(src, conn)}
}

func (s Search) sourceName() string { return s.source.Config.Source.Name }

// CheckIDs returns an *exitcode.Error if a start could store published rows a second time. It changes nothing. It refuses when:
//
//   - a table or the source was renamed, or the id was replaced, so that rows would get other message ids;
//   - polling would take rows that it has marked for pending ones;
//   - polling would read one row through two outboxes.
//
// A damaged record that concerns only one outbox does not end the check. Its error is returned last, if no other outbox is refused.
func (s Search) CheckIDs(ctx context.Context, sql *pgx.Conn) error {
	described, err := s.source.Describe(ctx, sql)
	if err != nil {
		return err
	}
	return s.CheckIDsOf(ctx, sql, described)
}

// CheckIDsOf is CheckIDs for a caller that has described the outboxes. It checks only those that described has.
func (s Search) CheckIDsOf(ctx context.Context, sql *pgx.Conn, described source.Described) error {
	if err := s.source.CheckNested(ctx, sql); err != nil {
		return err
	}
	all, err := s.records.ReadIDs(ctx)
	if err != nil {
		return err
	}
	started, err := s.hasProgress(ctx, all)
	if err != nil {
		return err
	}

	common := nameCheck{search: s, sql: sql, tracer: s.newTracer(), ids: all, configured: map[string]bool{}, others: &answers{}}
	for _, o := range s.source.Outboxes {
		common.configured[o.Table.Name] = true
	}

	var ofOneOutbox error
	for _, o := range s.source.Outboxes {
		t := described.Fitting(o)
		if t == nil {
			continue
		}

		names := common
		names.outbox, names.table = o, t
		checks := []func(context.Context) error{names.checkFormerTable}
		if !started {
			checks = append(checks, names.checkFormerSource)
		}
		if s.source.Polls() {
			checks = append(checks, func(ctx context.Context) error { return s.checkPolledMark(ctx, sql, t) })
		}

		for _, check := range checks {
			if err := check(ctx); kvrecord.StopsOneOutbox(err) {
				ofOneOutbox = cmp.Or(ofOneOutbox, err)
			} else if err != nil {
				return err
			}
		}
	}
	return ofOneOutbox
}
