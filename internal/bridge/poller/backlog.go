package poller

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// countTo is the number of unpublished rows at which counting stops.
const countTo = 100_000

// showBacklog updates the number of unpublished rows and the age of the oldest, every monitor.interval.
func (p *Poller) showBacklog(ctx context.Context) error {
	if time.Since(p.countedAt) < p.res.Config.Monitor.Interval {
		return nil
	}
	p.countedAt = time.Now()
	all, err := p.backlog(ctx)
	if err == nil {
		p.res.Metrics.Slot.ShowBacklog(all)
	}
	return err
}

// Unpublished counts the unpublished rows of a source's outboxes. It needs no running bridge. Errors are *exitcode.Error.
func Unpublished(ctx context.Context, src *source.Source) (all slotmonitor.Backlog, err error) {
	p := &Poller{res: instance.NewResources(src)}
	defer func() { err = errorpolicy.ToExit(err) }()
	defer p.close()
	if p.sql, err = slot.ConnectSQL(ctx, src.Slot, "status"); err != nil {
		return all, err
	}
	if err := p.openTables(ctx); err != nil {
		return all, err
	}
	if all, err = p.backlog(ctx); err != nil {
		return all, err
	}
	err = p.countNotDue(ctx, &all)
	return all, err
}

// countNotDue adds the rows that wait for their time. A running bridge does not count them: there may be very many, for months.
func (p *Poller) countNotDue(ctx context.Context, all *slotmonitor.Backlog) error {
	const most = 10_000
	for _, t := range p.tables {
		if t.described.Due == "" {
			continue
		}
		var rows int
		if err := p.sql.QueryRow(ctx, t.sql.CountNotDue(), most+1).Scan(&rows); err != nil {
			return err
		}
		if all.NotDue += rows; all.NotDue > most {
			all.NotDue, all.MoreNotDue = most, true
		}
	}
	return nil
}

func (p *Poller) backlog(ctx context.Context) (all slotmonitor.Backlog, err error) {
	for _, t := range p.tables {
		var (
			rows int
			age  *float64
		)
		if err := p.sql.QueryRow(ctx, t.sql.Count(), countTo+1).Scan(&rows, &age); err != nil {
			return all, err
		}
		if all.Rows += slotmonitor.Number(rows); all.Rows > countTo {
			all.Rows, all.More = countTo, true
		}
		switch {
		case age != nil:
			all.Age = max(all.Age, slotmonitor.Number(*age))
		case rows > 0:
			all.Age = slotmonitor.Unknown()
		}
	}
	return all, nil
}
