package earlier

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Undecided returns the outboxes of a polling source whose marks an operator has to explain, because NATS has no trace of them. Either another
// relay has marked the rows, or NATS has lost their messages. A wrong guess would repeat or lose all of them. tidegate accept decides by
// recording a takeover, and tidegate recover by opening a gap.
func (s Search) Undecided(ctx context.Context, sql *pgx.Conn) ([]*source.Outbox, error) {
	if !s.source.Polls() {
		return nil, nil
	}
	switch first, err := s.records.NeverPolled(ctx); {
	case err != nil:
		return nil, err
	case first:
		return s.undecidedAtFirstStart(ctx, sql)
	}
	return s.Added(sql).undecided(ctx)
}

// undecidedAtFirstStart is Undecided for a source that NATS has no record of. The marks in a table of tidegate migrate count as its own.
func (s Search) undecidedAtFirstStart(ctx context.Context, sql *pgx.Conn) (undecided []*source.Outbox, err error) {
	if ids, err := s.records.ReadIDs(ctx); err != nil || ids.Exist() { // a slot leaves them too, so a switch needs no decision
		return nil, err
	}
	gap, err := s.records.ReadGap(ctx)
	if err != nil {
		return nil, err
	}

	all, err := s.describeMarks(ctx, sql, s.source.Kept())
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(m *marks) bool { return m.madeByMigrate || (gap != nil && gap.Losses[m.outbox.StreamName].Whole) })
	if err := readAhead(ctx, sql, all, false); err != nil {
		return nil, err
	}

	streams := s.newTracer()
	for _, m := range all {
		is, err := s.isUndecided(ctx, sql, streams, m)
		if err != nil {
			return nil, err
		}
		if is {
			undecided = append(undecided, m.outbox)
		}
	}

	// Another instance may have begun to poll meanwhile, and have set the marks.
	if stillFirst, err := s.records.NeverPolled(ctx); err != nil || !stillFirst {
		return nil, err
	}
	return undecided, nil
}

// isUndecided reports whether an outbox has marks that may be another relay's, and that no record or event explains.
func (s Search) isUndecided(ctx context.Context, sql *pgx.Conn, streams tracer, m *marks) (bool, error) {
	o := m.outbox
	if takeover, err := s.records.Takeover(ctx, o); err != nil || takeover.Recorded {
		return false, errorpolicy.FromNATS(kvrecord.UnlessDamaged(err))
	}
	// A running instance saves its stream record again after the bucket was lost. The start checks the stream against that.
	if last, err := s.records.MarkOf(ctx, s.sourceName(), o.StreamName); err != nil || last.Seq > 0 {
		return false, err
	}
	if marked, err := m.hasMarked(ctx, sql); err != nil || !marked {
		return false, err
	}
	found, err := streams.read(ctx, o.StreamName)
	_, last := found.firstAndLast(s.sourceName())
	return err == nil && last.stored.IsZero(), err
}

// CheckDecided returns an *exitcode.Error that names both ways on, if an outbox is Undecided.
func (s Search) CheckDecided(ctx context.Context, sql *pgx.Conn) error {
	undecided, err := s.Undecided(ctx, sql)
	if len(undecided) == 0 {
		return err
	}
	return s.ask(undecided...)
}

// ask returns the error for outboxes that are Undecided.
func (s Search) ask(undecided ...*source.Outbox) error {
	return &exitcode.Error{
		Code: exitcode.Usage,
		Err:  UndecidedError{s.sourceName(), undecided},
		Hint: "if another relay has published them, stop it and run tidegate accept --yes. " +
			"If tidegate has, NATS has lost its data: bring that back, or run " + incident.Command + " --yes",
	}
}

// UndecidedError means that outboxes are Undecided.
type UndecidedError struct {
	source   string
	outboxes []*source.Outbox
}

func (e UndecidedError) Error() string {
	return fmt.Sprintf("start source %q: %s", e.source, DescribeUndecided(e.outboxes))
}

// DescribeUndecided says what was found about the result of Undecided.
func DescribeUndecided(outboxes []*source.Outbox) string {
	tables := units.NameTables(&units.Tables{}, outboxes, func(o *source.Outbox) string { return o.Table.Name })
	return "rows of " + tables + " are marked as published, but NATS has no record or message of them"
}
