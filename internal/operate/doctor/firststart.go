package doctor

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/operate/firststart"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// checkFirstStart repeats the plan that init has shown, until the first start.
func checkFirstStart(_ context.Context, f *Facts) []Finding {
	if !f.unstarted {
		return nil
	}
	return f.eachOutbox(unlessLocked(firstStartOf))
}

func firstStartOf(ctx context.Context, f *Facts, i int, o *source.Outbox) []Finding {
	p, err := planFirstStart(ctx, f.sql, f.config, f.tables, o.Table.Name)
	if err != nil {
		return one(couldNotSample("what the first start does with its rows", err))
	}
	if p == nil {
		return nil
	}
	own, _ := outboxsql.MadeByMigrate(ctx, f.sql, o.Table.Name) // if that is unknown, the finding says more
	return one(planFinding(p, i, own))
}

// planFinding returns the plan of an outbox. own is set if tidegate migrate has created it, so that it has had no other relay.
func planFinding(p *firststart.Plan, outbox int, own bool) Finding {
	text := "the first start " + strings.Join(p.Rows(), "; ")
	if p.Writes != "" {
		text += "; polling then " + p.Writes
	} else if !own {
		text += "; stop the old relay first, if there is one"
	}
	if len(p.Unused) > 0 {
		text += "; columns that are not published: " + strings.Join(p.Unused, ", ")
	}

	if doubts := p.Doubts(); len(doubts) > 0 {
		return found(Warn, text+"; "+strings.Join(doubts, "; "),
			step(Do, "compare outboxes[%d].published, only and due with the query of the old relay", outbox))
	}
	plan := ok("%s", text)
	plan.notable = !own || !p.IsEmpty()
	return plan
}

// isBeforeFirstStart reports whether nothing shows that the source has been published.
// So it is true in doubt, as when NATS cannot be read.
func (f *Facts) isBeforeFirstStart(ctx context.Context) bool {
	if !f.polls() {
		return f.checkpoint == nil && f.server.Slot == nil
	}
	if f.nats == nil {
		return true
	}

	var never bool
	err := f.refusals.ask(ctx, func(ctx context.Context) (err error) {
		never, err = records.Of(f.source, f.nats).NeverPolled(ctx)
		return err
	})
	return never || err != nil // other checks report what NATS refuses
}

// planFirstStart counts the rows of an outbox. It returns nil for one that cannot be read, which other checks report.
func planFirstStart(ctx context.Context, sql *pgx.Conn, cfg *config.Config, tables map[string]*tableFacts, name string) (*firststart.Plan, error) {
	t := tables[name]
	if !t.readable() || t.outbox == nil {
		return nil, nil
	}
	skipsRows := !cfg.Polls() && cfg.Slot.Snapshot == "skip"
	return firststart.Read(ctx, sql, t.outbox, skipsRows)
}

// checkTimeZone warns if the application may write times in another zone than they are read in.
func checkTimeZone(_ context.Context, f *Facts) []Finding { return f.eachOutbox(timeZoneOf) }

func timeZoneOf(ctx context.Context, f *Facts, i int, o *source.Outbox) []Finding {
	t := f.tables[o.Table.Name]
	if t == nil || t.outbox == nil || len(detect.ColumnsWithoutZone(t.outbox)) == 0 {
		return nil
	}
	if locked := f.lockOn(o); locked != nil {
		return locked
	}

	times := detect.Times{Table: o.Table.Name, Due: t.outbox.Due, Created: t.outbox.CreatedName(), Zone: t.outbox.TimeZone}
	switch d, err := times.Doubt(ctx, f.sql); {
	case err != nil:
		return one(couldNotCheck("the zone of its times", err))
	case d == nil:
		return nil
	case d.Minor:
		return one(ok("%s", d.Seen))
	case d.Zone != "":
		return one(found(Warn, d.Seen, step(Config, "outboxes[%d].time_zone: %s", i, d.Zone)))
	default:
		return one(found(Warn, d.Seen, step(Do, "set outboxes[%d].time_zone to %s", i, d.Value())))
	}
}
