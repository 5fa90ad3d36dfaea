package slotmonitor

import (
	"context"
	"errors"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// logLevels logs each slot whose level has changed.
func (w *watcher) logLevels(reports []Report) {
	now := map[string]Level{}
	for i := range reports {
		r := &reports[i]
		now[r.Slot] = r.Level
		before, known := w.levels[r.Slot]
		okFromTheStart := !known && r.Level == OK
		if r.Level == before || okFromTheStart {
			continue
		}
		log := w.Log.Info
		switch r.Level {
		case Warn:
			log = w.Log.Warn
		case Critical, Lost:
			log = w.Log.Error
		case OK:
		}
		log("slot level changed", "slot_level", string(r.Level), "slot", r.Slot, "why", strings.Join(r.Reasons, "; "), "cause", r.causes(),
			"retained", units.Size(r.Retained), "safe", units.Size(r.Safe), "eta", r.ETA.Span(""))
	}
	w.levels = now
}

func (r *Report) causes() string {
	var all []string
	for _, c := range r.Causes {
		all = append(all, c.Text)
	}
	return strings.Join(all, "; ")
}

// beat sends a heartbeat. A failure does not stop the monitoring.
// It sends none before the server has been read, or while Beats returns false. HeartbeatFailed is called neither for a failure to connect nor
// for ErrNoHeartbeat.
func (w *watcher) beat(ctx context.Context) {
	if w.Beats != nil && !w.Beats() {
		w.Heartbeat.Rest() // another instance receives the heartbeats in flight
		return
	}
	if w.last == nil {
		return
	}

	bounded, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	conn, err := w.sql.Borrow(bounded)
	if err != nil { // the next look reports it
		w.Heartbeat.forgetTrip()
		return
	}
	defer w.sql.Return(conn)

	err = w.Heartbeat.Emit(bounded, conn, w.last)
	if ctx.Err() != nil {
		return
	}

	why := ""
	if err != nil {
		why = err.Error()
		w.Heartbeat.forgetTrip()
		if !errors.Is(err, ErrNoHeartbeat) && w.HeartbeatFailed != nil {
			w.HeartbeatFailed(err)
		}
	}
	if why != w.heartbeatProblem {
		w.heartbeatProblem = why
		if why != "" {
			w.Log.Warn("heartbeat failed", "slot", w.Slot, "error", err)
		} else {
			w.Log.Info("heartbeat restored", "slot", w.Slot)
		}
	}
}
