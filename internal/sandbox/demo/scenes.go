package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"syscall"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

func (s *story) playScenes(ctx context.Context) error {
	scenes := []func(context.Context) error{s.showEvents, s.killBridge, s.stopNATS}
	if !s.cfg.Polls() {
		scenes = append(scenes, s.dropSlot)
	}
	for _, scene := range scenes {
		if err := scene(ctx); err != nil {
			return err
		}
		if err := s.awaitRows(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (s *story) showEvents(ctx context.Context) error {
	s.begin("Orders and map features flow")
	const each = 2
	shown := map[string]int{}
	return poll(ctx, "wait for the first events", func() (bool, error) {
		select {
		case m := <-s.events:
			id, _ := event.ParseMsgID(m.Headers().Get(event.HeaderMsgID))
			if shown[id.Table] < each && !lacksGeometry(m.Data()) {
				shown[id.Table]++
				s.showEvent(m)
			}
		default:
		}
		return shown[outboxTable] == each && shown[featureOutboxTable] == each, s.bridge.failure()
	})
}

// lacksGeometry reports whether a message is that of a deleted feature, which makes a poor example.
func lacksGeometry(body []byte) bool {
	var feature struct {
		Status geometry.Status `json:"geometry_status"`
	}
	return json.Unmarshal(body, &feature) == nil && feature.Status == geometry.StatusMissing
}

func (s *story) killBridge(ctx context.Context) error {
	s.begin("The bridge is killed")
	s.prompt(fmt.Sprintf("kill -9 %d", s.bridge.cmd.Process.Pid))
	s.bridge.end(syscall.SIGKILL)
	if err := s.awaitRows(ctx); err != nil {
		return err
	}

	waiting := s.ledger.waiting()
	s.narrate(units.Count(len(waiting), "event is", "events are") + " waiting.")
	s.prompt("tidegate run &")
	if err := s.startBridge(ctx); err != nil {
		return err
	}
	return s.awaitArrival(ctx, waiting)
}

func (s *story) stopNATS(ctx context.Context) error {
	s.begin("NATS goes away")
	s.stopConsumer()
	s.env.stopNATS()
	if err := s.showBacklog(ctx); err != nil {
		return err
	}

	err := poll(ctx, "wait until the bridge reports the outage", func() (bool, error) {
		return s.reportsOutage(ctx), s.bridge.failure()
	})
	if err != nil {
		return err
	}
	if err := s.command(ctx, exitcode.Found, "status"); err != nil {
		return err
	}
	if err := s.awaitRows(ctx); err != nil {
		return err
	}

	waiting := s.ledger.waiting()
	s.narrate(units.Count(len(waiting), "event is", "events are") + " waiting. NATS starts again.")
	if err := s.env.startNATS(); err != nil {
		return err
	}
	if err := s.startConsumer(ctx); err != nil {
		return err
	}
	return s.awaitArrival(ctx, waiting)
}

func (s *story) reportsOutage(ctx context.Context) bool {
	report, err := bridgestatus.AskConfigured(ctx, s.cfg, s.cfg.HTTP.Listen)
	return err == nil && slices.ContainsFunc(report.Bridge.Problems, func(p health.Problem) bool { return p.What == health.ProblemNATS })
}

// showBacklog lets rows pile up, and says where they are kept.
func (s *story) showBacklog(ctx context.Context) error {
	if s.cfg.Polls() {
		s.narrate("New rows wait in the outbox.")
		return s.awaitRows(ctx)
	}

	s.narrate("The bridge confirms nothing more, so PostgreSQL has to keep its WAL.")
	before, err := s.retainedWAL(ctx)
	if err != nil {
		return err
	}
	if err := s.awaitRows(ctx); err != nil {
		return err
	}
	after, err := s.retainedWAL(ctx)
	if err != nil {
		return err
	}
	s.narrate(fmt.Sprintf("Retained WAL has gone from %s to %s.", units.Size(before), units.Size(after)))
	return nil
}

func (s *story) retainedWAL(ctx context.Context) (bytes int64, err error) {
	conn, err := s.env.connect(ctx)
	if err != nil {
		return 0, err
	}
	defer conn.Close(ctx)
	const retained = "SELECT (pg_current_wal_lsn() - restart_lsn)::bigint FROM pg_replication_slots WHERE slot_name = $1"
	err = conn.QueryRow(ctx, retained, s.cfg.Slot.Name).Scan(&bytes)
	return bytes, err
}

func (s *story) dropSlot(ctx context.Context) error {
	s.begin("The slot is dropped while rows wait")
	if err := s.dropMonitoredSlot(ctx); err != nil {
		return err
	}
	if err := s.awaitRows(ctx); err != nil {
		return err
	}

	waiting := s.ledger.waiting()
	if err := s.command(ctx, 0, "recover", "--yes"); err != nil {
		return err
	}
	s.prompt("tidegate run &")
	if err := s.startBridge(ctx); err != nil {
		return err
	}
	return s.awaitArrival(ctx, waiting)
}

// dropMonitoredSlot stops the bridge, drops its slot, and shows the monitor's alert.
func (s *story) dropMonitoredSlot(ctx context.Context) error {
	ctx, stopMonitor := context.WithCancel(ctx)
	defer stopMonitor()
	alerts, err := s.startMonitor(ctx)
	if err != nil {
		return err
	}
	conn, err := s.env.connect(ctx)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)

	s.narrate("The bridge is stopped, and a cleanup job drops its idle slot.")
	s.bridge.end(syscall.SIGTERM)
	err = poll(ctx, "drop the slot", func() (bool, error) {
		const drop = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1 AND NOT active"
		if len(s.ledger.waiting()) == 0 {
			return false, nil
		}
		dropped, err := conn.Exec(ctx, drop, s.cfg.Slot.Name)
		return dropped.RowsAffected() == 1, err
	})
	if err != nil {
		return err
	}

	select {
	case alert := <-alerts:
		s.narrate("tidegate monitor posts to the chat:")
		s.quote(screen.Bad, alert)
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the alert: %w", ctx.Err())
	}
}

// startMonitor runs the monitor until ctx ends. It returns when the monitor has seen the slot.
func (s *story) startMonitor(ctx context.Context) (alerts <-chan string, err error) {
	chat, err := startChat(ctx)
	if err != nil {
		return nil, err
	}
	port, err := pgcluster.FreePort()
	if err != nil {
		return nil, err
	}
	listen := fmt.Sprintf("127.0.0.1:%d", port)
	monitor, err := s.program.start(ctx, "monitor.log", []string{"TIDEGATE_MONITOR_NOTIFY_URL=" + chat.url}, "monitor", "--monitor-listen", listen)
	if err != nil {
		return nil, err
	}
	return chat.alerts, monitor.awaitReady(ctx, listen)
}

// awaitRows waits until the application has committed another 250 rows, or fewer at a low rate. This sets the pace of the story.
func (s *story) awaitRows(ctx context.Context) error {
	rows := int(min(250, 1+5*s.options.Rate))
	before, _, _ := s.ledger.counts()
	return poll(ctx, "wait for the application", func() (bool, error) {
		committed, _, _ := s.ledger.counts()
		return committed >= before+rows, nil
	})
}

// awaitArrival waits until the consumer has received all of rows, and overwrites that slice. If many later rows overtake them, it only warns,
// and leaves them to the audit.
func (s *story) awaitArrival(ctx context.Context, rows []string) error {
	const overtaking = 2000
	total := len(rows)
	committed, _, _ := s.ledger.counts()
	err := poll(ctx, "wait for the bridge to catch up", func() (bool, error) {
		_, arrived, _ := s.ledger.counts()
		rows = slices.DeleteFunc(rows, s.ledger.hasArrived)
		return len(rows) == 0 || arrived > committed+overtaking, s.bridge.failure()
	})
	if err != nil {
		return err
	}

	if len(rows) > 0 {
		events := units.Count(total, "event", "events")
		s.out.Warn(fmt.Sprintf("%d of the %s that waited %s not arrived yet", len(rows), events, units.Agree(len(rows), "has", "have")))
	} else {
		s.out.Done("Every event that waited has arrived.")
	}
	return nil
}
