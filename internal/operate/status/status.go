// Package status reads how a bridge and its source are doing, whether or not both can be reached.
package status

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Status is the state of a bridge and of its slot.
type Status struct {
	Summary
	Bridge        *slotmonitor.Bridge `json:"bridge"` // null if no bridge answers
	BridgeUnknown string              `json:"bridge_unknown,omitempty"`
	Slot          *slotmonitor.Report `json:"slot"` // null if the server cannot be inspected
	SlotUnknown   string              `json:"slot_unknown,omitempty"`
	Err           error               `json:"-"` // the error behind SlotUnknown

	Tables        []changes.Status `json:"tables,omitempty"`
	TablesSaved   bool             `json:"tables_from_checkpoint,omitempty"` // and not from a running bridge
	TablesUnknown string           `json:"tables_unknown,omitempty"`
}

// silenceLimit is how long a part of the status waits for an answer. The part may take longer, because it asks about each outbox.
const silenceLimit = 3 * time.Second

// BetweenReads is the time between the two measurements that a single report needs to compute growth.
const BetweenReads = time.Second

// Read returns the status of the bridge at an address. If that has no recent report on the slot, Read inspects PostgreSQL itself.
// It never fails: what cannot be read is noted in the result.
func Read(ctx context.Context, cfg *config.Config, listen string) *Status {
	summary, answer, copying := readBridge(ctx, cfg, listen)
	st := &Status{Summary: summary, Bridge: summary.Facts.Bridge, BridgeUnknown: summary.Facts.BridgeUnknown}

	var reportedTables []changes.Status
	if answer != nil {
		reportedTables = answer.Tables
		st.Slot, st.Server = recentSlot(answer, cfg.Monitor.Interval), answer.Server
	}
	if st.Slot == nil {
		if st.Slot, st.Server, st.Err = inspectSlot(ctx, cfg, st.Bridge, summary.Facts.Locks); st.Err != nil {
			st.SlotUnknown = st.Err.Error()
		}
	}
	if copying {
		st.Slot = st.Slot.WhileCopying()
	}
	st.Tables, st.TablesSaved, st.TablesUnknown = completeTables(ctx, cfg, reportedTables)

	f := &st.Facts
	f.Slot, f.PostgresErr = st.Slot, st.Err
	f.Tables, f.TablesUnknown = st.Tables, st.TablesUnknown
	if isSlotUnread(st.Slot, st.Bridge) {
		f.Undecodable = source.Undecodable(ctx, cfg, decodeFor)
	}
	st.summarize() // it judges f, so it comes last
	return st
}

// readBridge asks the configured bridge, and reads from the servers what no bridge reports. The summary is not judged yet, and answer is nil
// without a bridge. copying means that the checkpoint was read, and is that of an initial copy or a replay.
func readBridge(ctx context.Context, cfg *config.Config, listen string) (s Summary, answer *bridgestatus.Status, copying bool) {
	s.Facts.Config = cfg
	s.addObstacles(ctx, cfg) // first, so that no later read waits for each of Facts.Locks again

	answer, err := bridgestatus.AskConfigured(ctx, cfg, listen)
	if err != nil {
		s.setUnanswered(err)
	} else if lacksProgress := s.complete(ctx, cfg, answer); !lacksProgress {
		return s, answer, false
	}
	copying = s.addProgress(ctx, cfg)
	s.countUnsent(ctx, cfg)
	return s, answer, copying
}

// recentSlot returns the report of a bridge that inspects its slot at an interval, or nil if it has no recent one.
func recentSlot(answer *bridgestatus.Status, interval time.Duration) *slotmonitor.Report {
	if answer.Slot == nil || answer.SlotUnknown != "" {
		return nil
	}
	if answer.SlotAge.Duration() >= 3*interval+time.Minute {
		return nil
	}
	return answer.Slot
}

// inspectSlot reads the state of the slot from PostgreSQL. bridge may be nil. server may be known despite an error.
func inspectSlot(ctx context.Context, cfg *config.Config, bridge *slotmonitor.Bridge, locks pgsession.TableLocks) (_ *slotmonitor.Report, server *slotmonitor.Server, _ error) {
	o := bridgestatus.MonitorOptions(cfg, slog.New(slog.DiscardHandler))
	o.Bridge = func(context.Context) *slotmonitor.Bridge { return bridge }
	o.Locks = locks
	o.SeenServer = func(seen *slotmonitor.Server) { server = seen }

	reports, err := slotmonitor.Once(ctx, o, BetweenReads)
	if err != nil {
		return nil, server, err
	}
	return &reports[0], server, nil
}

// decodeFor is how long PostgreSQL may take to show that it cannot decode the slot.
const decodeFor = 2 * time.Second

// isSlotUnread reports whether a slot exists that no bridge reads, or whose bridge keeps failing although it has NATS.
// Only then does Read try whether PostgreSQL can decode it.
func isSlotUnread(slot *slotmonitor.Report, bridge *slotmonitor.Bridge) bool {
	if slot == nil || !slot.Exists || slot.Level == slotmonitor.Lost {
		return false
	}
	if bridge == nil {
		return !slot.Active
	}
	return sessionFails(bridge) && bridge.NATSDown == ""
}

// sessionFails reports whether the session of a bridge fails, so that it keeps starting new ones.
func sessionFails(b *slotmonitor.Bridge) bool {
	return slices.ContainsFunc(b.Problems, func(p health.Problem) bool { return p.What == health.ProblemSession })
}

// setUnanswered records the error of bridgestatus.AskConfigured.
func (s *Summary) setUnanswered(err error) {
	s.Facts.BridgeUnknown = err.Error()
	_, s.Facts.OtherBridge = errors.AsType[bridgestatus.OtherBridgeError](err)
}

// Polled is the state of a bridge and of the tables that it polls.
type Polled struct {
	Summary
	Bridge         *slotmonitor.Bridge  `json:"bridge"` // null if no bridge answers
	BridgeUnknown  string               `json:"bridge_unknown,omitempty"`
	Backlog        *slotmonitor.Backlog `json:"backlog"` // null if the tables cannot be read. It leaves out those that are locked or faulty
	BacklogUnknown string               `json:"backlog_unknown,omitempty"`
	Err            error                `json:"-"` // the error behind BacklogUnknown, unless that names only single outboxes
}

// ReadPolled returns the status of a source without a slot.
func ReadPolled(ctx context.Context, src *source.Source, listen string) *Polled {
	summary, answer, _ := readBridge(ctx, src.Config, listen)
	st := &Polled{Summary: summary, Bridge: summary.Facts.Bridge, BridgeUnknown: summary.Facts.BridgeUnknown}

	var reported *slotmonitor.Backlog
	if answer != nil {
		reported = answer.Backlog
	}
	st.readBacklog(ctx, src, reported)
	if st.Err == nil {
		st.Server = readServer(ctx, src)
	}

	st.Facts.Backlog, st.Facts.PostgresErr = st.Backlog, st.Err
	st.summarize()
	return st
}

// readBacklog reads the backlog from PostgreSQL. What that leaves open is taken from the one that a bridge has reported, if any,
// because the bridge has watched for longer.
func (p *Polled) readBacklog(ctx context.Context, src *source.Source, reported *slotmonitor.Backlog) {
	backlog, counted, err := p.countUnlocked(ctx, src)
	if pgsession.IsLockTimeout(err) { // the lock is newer than Facts.Locks
		p.readLocksAgain(ctx, src)
		backlog, counted, err = p.countUnlocked(ctx, src)
	}
	if err != nil {
		p.BacklogUnknown, p.Err = err.Error(), err
		return
	}
	if !counted {
		return
	}

	if reported != nil {
		backlog.SlowedBy = cmp.Or(backlog.SlowedBy, reported.SlowedBy)
		if !backlog.Rows.Known() {
			backlog.Age = reported.Age
		}

		// Only a series of counts shows that rows are backdated. A bridge with a problem may not have counted for long.
		waited := reported.LongestWait() + slotmonitor.Number(src.Config.Monitor.Interval.Seconds())
		if waited < backlog.Age && len(p.Bridge.Problems) == 0 {
			backlog.Waited = waited
		}
	}
	p.Backlog = &backlog
}

// countUnlocked counts the rows of the outboxes that can be read, and names the others in BacklogUnknown. counted is false if none can be read.
func (p *Polled) countUnlocked(ctx context.Context, src *source.Source) (backlog slotmonitor.Backlog, counted bool, err error) {
	var leftOut []string
	unlocked := *src
	unlocked.Outboxes = nil
	for _, o := range src.Outboxes {
		if lock, locked := p.Facts.Locks.OnReads(o.Table.Name); locked {
			leftOut = append(leftOut, lock.Text)
		} else {
			unlocked.Outboxes = append(unlocked.Outboxes, o)
		}
	}

	p.BacklogUnknown = strings.Join(leftOut, "; ")
	if len(unlocked.Outboxes) == 0 {
		return backlog, false, nil
	}
	backlog, p.Facts.Unread, err = polled.Unpublished(ctx, &unlocked)
	for _, o := range unlocked.Outboxes {
		if failure := p.Facts.Unread[o.Table.Name]; failure != nil {
			leftOut = append(leftOut, failure.Error())
		}
	}
	if len(leftOut) > 0 {
		p.BacklogUnknown = strings.Join(leftOut, "; ")
		backlog.Why = cmp.Or(backlog.Why, leftOut[0])
	}
	return backlog, len(leftOut) < len(src.Outboxes), err
}

func (p *Polled) readLocksAgain(ctx context.Context, src *source.Source) {
	ctx, cfg, cancel := src.Config.WhileAnswered(ctx, silenceLimit)
	defer cancel()
	if db, err := src.With(cfg).ConnectSQL(ctx, "status"); err == nil { // the next count reports the error
		defer source.CloseSQL(ctx, db)
		p.readLocks(ctx, db, cfg)
	}
}

// readServer returns what retains WAL on the server of a polled source, or nil if the server does not show that.
func readServer(ctx context.Context, src *source.Source) *slotmonitor.Server {
	sql, err := src.ConnectSQL(ctx, "status")
	if err != nil {
		return nil
	}
	defer source.CloseSQL(ctx, sql)

	v, err := slotmonitor.ReadView(ctx, sql)
	if err != nil {
		return nil
	}
	_, server := slotmonitor.NewSeries(slotmonitor.Options{Limits: bridgestatus.MonitorOptions(src.Config, nil).Limits}).Add(v, nil)
	return server
}
