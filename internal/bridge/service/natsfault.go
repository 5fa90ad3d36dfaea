package service

import (
	"context"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/publish"
)

// probeEvery is the pause between two probes of JetStream, and the age from which a problem is worth one.
const probeEvery = 2 * time.Second

// natsFault returns how NATS keeps the bridge from publishing, or "".
func (s *Service) natsFault(problems []health.Problem) natsfault.Fault {
	switch link := s.link.State(); {
	case link.IsOutage():
		return link.Fault
	case slices.ContainsFunc(problems, s.isRefusedSubject):
		return natsfault.Subject
	case len(problems) > 0:
		return s.Resources.JetStreamFault()
	}
	return ""
}

func (s *Service) isRefusedSubject(p health.Problem) bool {
	if p.What == health.ProblemSession { // its cause has the same name after a refused login
		return s.Relay.NATSFault() == natsfault.Subject
	}
	return p.Cause == errorpolicy.CauseNATSPermission || p.Cause == publish.ReasonPermission
}

// watchJetStream finds out why NATS does not answer a bridge that is connected, until ctx ends. It only names the cause of problems that exist,
// so it never makes a bridge unready.
func (s *Service) watchJetStream(ctx context.Context) {
	streams := s.source.ProbedStreams()
	for retry.Sleep(ctx, probeEvery) == nil {
		var fault natsfault.Fault
		if s.waitsForJetStream() {
			fault = s.Resources.ProbeJetStream(ctx, streams)
		}
		if fault == natsfault.Unanswered || fault == s.Resources.JetStreamFault() {
			continue
		}

		s.Resources.SetJetStreamFault(fault)
		if fault != "" {
			s.log.Warn("jetstream is not available", "cause", fault.Title(), "hint", fault.Step())
		}
	}
}

// waitsForJetStream reports whether the bridge is connected, and has a lasting problem that JetStream may cause.
func (s *Service) waitsForJetStream() bool {
	b := s.bridgeStatus()
	if b.NATSDown != "" || b.NATSFault == natsfault.Subject {
		return false
	}
	return slices.ContainsFunc(b.Problems, func(p health.Problem) bool {
		return b.NeedsJetStream(p) && time.Since(p.Since) >= probeEvery
	})
}
