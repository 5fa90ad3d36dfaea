// Package start begins the sessions of a source with a slot. It inspects PostgreSQL and NATS, stands by while another process has the
// slot, decides how to start, creates the slot if that is needed, and runs one session. Begin with Starter.Run.
package start

import (
	"context"
	"log/slog"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Starter makes the attempts of one bridge. Only one goroutine may use it at a time.
type Starter struct {
	// Observer is told of each session.
	Observer Observer
	// Replay is nil unless an operator has asked for a replay.
	Replay *oldrows.ReplayOptions
	// Lock is the start lock during an attempt, and otherwise nil. A command that holds it already sets it for the first attempt.
	Lock *slotlock.Lock

	res *instance.Resources
	// These are the parts of res that are never replaced.
	source *source.Source
	config *config.Config
	log    *slog.Logger
	health *health.Health

	drift        *drift.Monitor
	tableWatcher *drift.TableWatcher
	fitness      *fitness.Checker

	memory
}

// memory is what one attempt leaves to the next.
type memory struct {
	// replaySeenAt is when the replay that this instance stands by for last wrote its checkpoint.
	replaySeenAt time.Time
	// lockHolder is the pid of the last holder of the start lock that this instance has waited for, and lockHeldSince is when that wait began.
	lockHolder    int
	lockHeldSince time.Time

	// ownsSlot is set once NATS has shown that the slot is this source's. Another instance may hold it.
	ownsSlot bool
	// slotReader describes the process that was seen holding the slot while ownsSlot was not set.
	slotReader string

	// walsender has served the last attempt. It may still hold the start lock and the slot after that attempt has ended.
	walsender slot.Walsender
	// usedOwnSlot is set once a session has held a slot that its own start has created.
	usedOwnSlot bool
	// sawPrimary is set if postgres.url has led to a primary before.
	sawPrimary bool
	// featuresFrom is an LSN at which the features' publication existed: see pipeline.Options.
	featuresFrom decoder.LSN
	// tablesAbsent is set if the last session met WAL that it cannot decode with the tables' publication.
	tablesAbsent bool
	// allAbsent is set if it had no publication at all to decode that WAL with: see pipeline.TablePlan.Skip.
	allAbsent bool
}

// Observer is told of a session, in the order of its methods. The service implements it, and the bridge of a command has none.
type Observer interface {
	// BeginsAt gets the LSN at which the slot begins. Its result becomes pipeline.Options.RestartAfter.
	BeginsAt(decoder.LSN) (restartAfter func() decoder.LSN)
	// BeforeSession is called before the session takes the slot.
	BeforeSession(context.Context)
}

type noObserver struct{}

func (noObserver) BeginsAt(decoder.LSN) func() decoder.LSN { return nil }
func (noObserver) BeforeSession(context.Context)           {}

// New returns a starter. Nothing is connected yet.
func New(res *instance.Resources) *Starter {
	return &Starter{
		Observer: noObserver{},
		res:      res, source: res.Source, config: res.Config, log: res.Log, health: res.Health,
		drift: drift.New(res.Source), tableWatcher: drift.NewTableWatcher(res.Source), fitness: fitness.New(res.Config, res.Link),
	}
}

func (s *Starter) sourceName() string { return s.config.Source.Name }

func (s *Starter) slotName() string { return s.source.Slot.Slot }

// isOneShot reports whether the bridge only carries out the requests of a command.
func (s *Starter) isOneShot() bool { return s.res.ForCommand && s.Replay == nil }
