// Package start begins the sessions of a source with a slot. It inspects PostgreSQL and NATS, stands by while another
// process has the slot, decides how to start, creates the slot if that is needed, and runs one session. Begin with
// Starter.Run.
package start

import (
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

// Starter starts the sessions of one bridge. Each call of Run is one attempt: it runs a session, stands by, or fails.
// Only one goroutine may use a Starter at a time.
type Starter struct {
	// Observer is called before each session begins.
	Observer Observer
	// Replay is nil unless an operator has asked for a replay.
	Replay *oldrows.ReplayOptions
	// Lock is the start lock, which lets one process at a time create or replace the slot. It is slotlock.None between
	// attempts. A command that holds the lock already, such as tidegate recover, sets this field before the first attempt.
	Lock *slotlock.Lock

	res *instance.Resources
	// These are shortcuts to the fields of res that stay the same as long as the bridge runs.
	source *source.Source
	config *config.Config
	log    *slog.Logger
	health *health.Health

	drift        *drift.Monitor
	tableWatcher *drift.TableWatcher
	fitness      *fitness.Checker

	memory
}

// memory holds what a Starter remembers from one call of Run to the next.
type memory struct {
	// replaySeenAt is when an unfinished replay last wrote its checkpoint, as this instance saw it while standing by.
	// The standby is logged again only when that time changes.
	replaySeenAt time.Time
	// lockHolder is the PostgreSQL pid of the process for whose start lock this instance last waited. lockHeldSince is
	// when the wait for that process began.
	lockHolder    int
	lockHeldSince time.Time

	// ownsSlot is set once the state in NATS has shown that the slot belongs to this source. It does not mean that this
	// instance holds the slot: another instance of the source may.
	ownsSlot bool
	// slotReader describes a process that was seen reading the slot before the slot was known to belong to this source.
	// If that is still not known when the slot is free, the start refuses the slot, and names this process.
	slotReader string

	// walsender is the PostgreSQL process that served the replication connection of the last attempt. After a broken
	// connection, it may still hold the start lock and the slot: see terminateOrphan.
	walsender slot.Walsender
	// usedOwnSlot is set once an attempt of this Starter has created or kept a slot for a copy or a replay, and its session has then held it.
	usedOwnSlot bool
	// sawPrimary is set if postgres.url has led to a primary before.
	sawPrimary bool
	// featuresFrom is an LSN at which the publication of the features tables is known to have existed. PostgreSQL
	// cannot decode older WAL with that publication, so sessions do without it until the slot has reached this LSN.
	featuresFrom decoder.LSN
	// tablesAbsent is set if the last session ended because the publication of the published tables did not exist at
	// the point in the WAL that was being decoded.
	tablesAbsent bool
	// allAbsent is set if the last session had no other publication either with which to decode that WAL. That happens
	// only in a source without outboxes: see pipeline.TablePlan.Skip.
	allAbsent bool
}

// Observer is called while a session is prepared: first BeginsAt, then BeforeSession. The service of tidegate run
// implements it. A bridge that a command starts for itself needs no observer.
type Observer interface {
	// BeginsAt receives the LSN from which the session will read the slot. The function that it returns becomes
	// pipeline.Options.RestartAfter, and may be nil.
	BeginsAt(decoder.LSN) (restartAfter func() decoder.LSN)
	// BeforeSession is called before the session takes the slot.
	BeforeSession()
}

type noObserver struct{}

func (noObserver) BeginsAt(decoder.LSN) func() decoder.LSN { return nil }
func (noObserver) BeforeSession()                          {}

// New returns a starter. Nothing is connected yet.
func New(res *instance.Resources) *Starter {
	return &Starter{
		Observer: noObserver{},
		Lock:     slotlock.None,
		res:      res, source: res.Source, config: res.Config, log: res.Log, health: res.Health,
		drift: drift.New(res.Source), tableWatcher: drift.NewTableWatcher(res.Source), fitness: fitness.New(res.Config, res.Link, res.Permissions),
	}
}

func (s *Starter) sourceName() string { return s.config.Source.Name }

func (s *Starter) slotName() string { return s.source.Slot.Slot }

// isOneShot reports whether a command, such as tidegate verify --repair, has started this bridge only to publish the
// rows that the command requests. The bridge of a replay does not count.
func (s *Starter) isOneShot() bool { return s.res.ForCommand && s.Replay == nil }
