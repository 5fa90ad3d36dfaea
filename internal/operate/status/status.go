// Package status reads how a bridge and its source are doing, whether or not both can be reached.
package status

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/config"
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

// BetweenReads is the time between the two measurements that a single report needs to compute growth.
const BetweenReads = time.Second

// Read returns the status of the bridge at an address. If that has no recent report on the slot, Read inspects PostgreSQL itself.
func Read(ctx context.Context, cfg *config.Config, listen string) *Status {
	st := &Status{}
	defer func() {
		if st.copying {
			st.Slot = st.Slot.WhileCopying()
		}
		f := &st.Facts
		f.Config, f.Bridge, f.Slot, f.PostgresErr = cfg, st.Bridge, st.Slot, st.Err
		f.Tables, f.TablesUnknown = st.Tables, st.TablesUnknown
		if f.isSlotUnread() {
			f.Undecodable = source.Undecodable(ctx, cfg, decodeFor)
		}
		st.summarize()
	}()
	defer st.readTables(ctx, cfg)
	st.addCaptures(ctx, cfg)
	answer, err := Ask(ctx, cfg, listen)
	if err != nil {
		st.BridgeUnknown = err.Error()
		st.Facts.setUnanswered(err)
		st.addProgress(ctx, cfg)
		st.countUnsent(ctx, cfg)
	} else {
		st.complete(ctx, cfg, answer)
		st.Bridge, st.Tables = &answer.Bridge, answer.Tables
		if r := answer.Slot; r != nil && answer.SlotUnknown == "" && time.Since(r.At).Abs() < 3*cfg.Monitor.Interval+time.Minute {
			st.Slot = r
			return st
		}
	}
	o := relay.MonitorOptions(cfg, slog.New(slog.DiscardHandler))
	o.Bridge = func(context.Context) *slotmonitor.Bridge { return st.Bridge }
	reports, err := slotmonitor.Once(ctx, o, BetweenReads)
	if err != nil {
		st.SlotUnknown, st.Err = err.Error(), err
		return st
	}
	st.Slot = &reports[0]
	return st
}

// decodeFor is how long PostgreSQL may take to show that it cannot decode the slot.
const decodeFor = 2 * time.Second

// isSlotUnread reports whether a slot exists that no bridge reads, or whose bridge keeps failing although it has NATS.
func (f *Facts) isSlotUnread() bool {
	switch {
	case f.Slot == nil || !f.Slot.Exists || f.Slot.Level == slotmonitor.Lost:
		return false
	case f.Bridge == nil:
		return !f.Slot.Active
	}
	fails := slices.ContainsFunc(f.Bridge.Problems, func(p health.Problem) bool { return p.What == health.ProblemSession })
	return fails && f.Bridge.NATSDown == ""
}

// Ask returns what the bridge at an address reports. If it is not the configured bridge, Ask returns an error.
func Ask(ctx context.Context, cfg *config.Config, listen string) (*relay.Status, error) {
	st, err := relay.Ask(ctx, listen)
	if err != nil {
		return nil, err
	}
	b := st.Bridge
	if (b.Slot == cfg.Slot.Name || cfg.Polls() && b.Slot == "") && b.Source == cfg.Source.Name {
		return st, nil
	}
	text := fmt.Sprintf("%s serves the bridge of source %s", listen, b.Source)
	if !cfg.Polls() {
		text += ", slot " + b.Slot
	}
	return nil, otherBridgeError(text)
}

// otherBridgeError says which bridge has answered instead of the configured one.
type otherBridgeError string

func (e otherBridgeError) Error() string { return string(e) }

// setUnanswered records the error of Ask.
func (f *Facts) setUnanswered(err error) {
	f.BridgeUnknown = err.Error()
	_, f.OtherBridge = errors.AsType[otherBridgeError](err)
}

// Polled is the state of a bridge and of the tables that it polls.
type Polled struct {
	Summary
	Bridge         *slotmonitor.Bridge  `json:"bridge"` // null if no bridge answers
	BridgeUnknown  string               `json:"bridge_unknown,omitempty"`
	Backlog        *slotmonitor.Backlog `json:"backlog"` // null if the tables cannot be read
	BacklogUnknown string               `json:"backlog_unknown,omitempty"`
	Err            error                `json:"-"` // the error behind BacklogUnknown
}

// ReadPolled returns the status of a source without a slot.
func ReadPolled(ctx context.Context, src *source.Source, listen string) *Polled {
	st := &Polled{}
	defer func() {
		f := &st.Facts
		f.Config, f.Bridge, f.Backlog, f.PostgresErr = src.Config, st.Bridge, st.Backlog, st.Err
		st.summarize()
	}()
	st.addCaptures(ctx, src.Config)
	answer, err := Ask(ctx, src.Config, listen)
	if err != nil {
		st.BridgeUnknown = err.Error()
		st.Facts.setUnanswered(err)
		st.addProgress(ctx, src.Config)
		st.countUnsent(ctx, src.Config)
	} else {
		st.complete(ctx, src.Config, answer)
		st.Bridge = &answer.Bridge
	}
	backlog, err := poller.Unpublished(ctx, src)
	if err != nil {
		st.BacklogUnknown, st.Err = err.Error(), err
		return st
	}
	if answer != nil && answer.Backlog != nil { // the bridge has watched for longer
		backlog.SlowedBy = cmp.Or(backlog.SlowedBy, answer.Backlog.SlowedBy)
		if !backlog.Rows.Known() {
			backlog.Age = answer.Backlog.Age
		}
	}
	st.Backlog = &backlog
	return st
}
