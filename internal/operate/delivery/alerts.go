package delivery

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	checkEvery = 5 * time.Second
	// waitAlertsAfter is that of TidegateConsumerWaiting.
	waitAlertsAfter = 5 * time.Minute
)

// ownState is what an instance knows about itself.
type ownState struct {
	// started means that both servers have answered once. Until then, the rest is zero.
	started  bool
	stats    inbox.Stats
	progress inbox.Progress
	wait     receiver.Wait
	notes    inboxnote.Notes
	// full means that failed events fill the table.
	full bool
}

// watch passes the state of this instance to its alerter, until ctx ends.
// It checks each second until the alerter is first ok, and from then on at checkEvery.
func (r *run) watch(ctx context.Context, pool *pgxpool.Pool) {
	self := &consumers.Self{HasFilter: len(r.Inbox.Subjects) > 0}
	var s ownState
	for pause := time.Second; retry.Sleep(ctx, pause) == nil; {
		if d := r.monitoring.delivery.Load(); d != nil {
			s.started = true
			s.stats, s.progress = d.Consumer.Stats(), d.Consumer.Progress()
			s.wait, s.full = d.Waiting(), d.Full()
			if notes, err := readNotes(ctx, pool, r.Inbox.Name); err == nil { // Otherwise the last ones hold.
				s.notes = notes
			}
		}

		r.monitoring.alerter.Observe(s.findings(self, time.Now()))
		if r.monitoring.alerter.State().OK {
			pause = checkEvery
		}
	}
}

// readNotes returns what the inbox with this name has written down about itself. It returns nil if the role may keep no notes.
func readNotes(ctx context.Context, pool *pgxpool.Pool, name string) (inboxnote.Notes, error) {
	ctx, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()

	var allowed bool
	if err := pool.QueryRow(ctx, inboxnote.AllowedSQL).Scan(&allowed); err != nil || !allowed {
		return nil, err
	}
	return consumers.ScanNotes(pool.QueryRow(ctx, inboxnote.ReadSQL, name, inboxnote.Names()))
}

// findings returns what is wrong. self judges as tidegate consumers does.
func (s *ownState) findings(self *consumers.Self, now time.Time) (all []alert.Finding) {
	switch {
	case s.full:
		all = append(all, alert.Finding{
			Key: "full", Level: alert.Critical, Title: "It has stopped reading, because too many events have failed or wait behind those",
			Next: "fix the cause of the failures, and retry the events",
		})
	case !s.started || s.stats.Problem != "":
		all = append(all, withoutServers())
	}

	for _, p := range self.Judge(s.stats, s.progress, s.wait, s.notes, now) {
		f := alert.Finding{Key: string(p.Kind), Level: alert.Warning, Title: fmt.Sprintf("Consumer %s: %s", s.progress.Name, p.Text), Next: p.Advice}
		if p.Level == consumers.Critical {
			f.Level = alert.Critical
		}
		switch p.Kind {
		case consumers.HasLost:
			f.AtOnce = true
		case consumers.Waits:
			f.Since, f.AtOnce = s.wait.Since, now.Sub(s.wait.Since) >= waitAlertsAfter
		}
		all = append(all, f)
	}
	return all
}

func withoutServers() alert.Finding {
	return alert.Finding{
		Key: "servers", Level: alert.Critical, Title: "It delivers nothing, because it cannot use PostgreSQL, NATS or its stream",
		Next: "read the log of tidegate deliver",
	}
}
