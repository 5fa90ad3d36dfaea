package pipeline

import (
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/process/health"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// report updates metrics and health. The loop calls it at each tick. It also resets the back-off of sendLater.
func (s *Session) report(now time.Time) {
	m, h := s.Resources.Metrics, s.health()
	h.Beat()
	p := s.replication.Progress()
	s.Resources.Stats.Add(metrics.Sample{
		Confirmed: p.Confirmed, Received: p.Received, Rows: s.tracker.rows, Bytes: s.budget.Used(), Full: s.budget.Full(),
		Stored: s.Publisher.Stats().Stored, Stage: s.stage(), Hottest: s.Publisher.Hottest, Finished: s.tracker.confirmable,
	}, now)
	s.parker.Show()
	m.LSNs.Set(p.Received, p.Confirmed)
	m.Statuses.Set(p.Statuses)
	m.RowsInFlight.Set(float64(s.tracker.rows))
	m.BytesInFlight.Set(float64(s.budget.Used()))
	m.SetRetries(s.Publisher.Stats().Retries)

	reason, _, probing := s.Publisher.Probing()
	doubt, uncertain := s.Publisher.Uncertain()
	switch {
	case uncertain:
		h.Report(health.ProblemPublish, "unknown whether in-flight messages are stored ("+doubt+"); publishing resumes after the streams have been read")
	case probing:
		h.ReportCause(health.ProblemPublish, instance.Refusal(reason, s.Publisher.Refusing()...), reason)
	case now.Before(s.duplicateUntil):
		h.Report(health.ProblemPublish, "republishing lost messages after the stream's duplicate window")
	default:
		s.duplicateSince = time.Time{}
		s.Resources.DuplicateWait.Store(nil)
		h.Clear(health.ProblemPublish)
	}

	if wait, waiting := s.transformer.waiting(); waiting {
		h.ReportCause(health.ProblemLookup, wait.Why, wait.Cause)
	} else {
		h.Clear(health.ProblemLookup)
	}
	if s.toPass != nil && s.hasProgressed(s.toPass, now) {
		s.toPass = nil
		h.Prove()
	}
}

// startingPoint is how far earlier sessions have come.
type startingPoint struct {
	lsn      decoder.LSN
	position event.Position
	at       time.Time
}

// firstRowWithin is how long WAL without rows proves nothing, because the first row may still fail.
const firstRowWithin = 5 * time.Second

// hasProgressed reports whether the session has come further than earlier ones, or has nothing to do. Rows from the slot count only in
// their order: one that fails in every session must not be hidden by others.
func (s *Session) hasProgressed(from *startingPoint, now time.Time) bool {
	if s.savedAt.IsZero() { // it may be unable to save a checkpoint
		return false
	}
	if !s.copied() {
		return s.Publisher.Stats().Stored > 0
	}
	caughtUp := max(s.tracker.confirmable, s.confirmed) >= s.WALEnd()
	passesWAL := s.tracker.confirmable > from.lsn && now.Sub(from.at) >= firstRowWithin
	return caughtUp || passesWAL || s.Publisher.Progress().Position.Compare(from.position) > 0
}

// stage returns where the rows in memory are. The busy stage that is furthest along is the one that those before it wait for. It returns ""
// if rows are in memory and no stage is busy.
func (s *Session) stage() string {
	sent, _ := s.Publisher.InFlight()
	switch {
	case s.Publisher.Waiting() > 0 && sent == 0 && s.saving:
		return slotmonitor.StageCheckpoint
	case sent > 0:
		return slotmonitor.StagePublish
	case s.transformer.LookingUp():
		return slotmonitor.StageLookup
	case s.tracker.rows == 0:
		return slotmonitor.StageDecode
	}
	return ""
}

// linkChanged handles a lost or restored NATS connection. After a loss, the outcome of messages in flight is unknown. It compares the count
// of disconnections, because the connection may be back already. It returns an error only if the link has failed permanently.
func (s *Session) linkChanged(now time.Time) error {
	l := s.link().State()
	if l.Fatal != nil {
		return errorpolicy.FromNATS(l.Fatal)
	}
	if l.Drops != s.drops {
		s.drops = l.Drops
		s.Publisher.Disconnected(now)
	}
	if l.Up {
		s.health().Clear(health.ProblemNATS)
	} else {
		s.health().Report(health.ProblemNATS, "NATS is not connected: "+l.Why)
	}
	return nil
}
