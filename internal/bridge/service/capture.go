package service

import (
	"context"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

const (
	captureInterval = 10 * time.Second
	captureTimeout  = time.Minute
)

// watchCaptures retries the changes that capture triggers could not write, and reports captures that have ended or fail, until ctx ends.
func (s *Service) watchCaptures(ctx context.Context) {
	src, err := s.copySource()
	if err != nil {
		return
	}
	reported := ""
	for retry.Sleep(ctx, captureInterval) == nil {
		why, err := s.retryCaptures(ctx, src)
		if err != nil { // the session reports a server that is down
			s.log.Debug("capture triggers not checked", "error", err)
			continue
		}
		if why != "" && why != reported {
			s.log.Warn("capture needs attention", "error", why, "hint", "run tidegate doctor")
		}
		reported = why
		s.health.Degrade(health.ProblemCapture, why)
	}
}

// retryCaptures returns what is still wrong after the retry, or "". A standby does nothing.
func (s *Service) retryCaptures(ctx context.Context, src *source.Source) (string, error) {
	if s.health.Readiness().Role != health.RoleActive {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, captureTimeout)
	defer cancel()
	db, err := src.BorrowSQL(ctx, "capture")
	if err != nil {
		return "", err
	}
	defer src.ReturnSQL(ctx, db)
	if all, err := capture.List(ctx, db); len(all) == 0 { // one statement is enough for most databases
		return "", err
	}

	for written := 1; written > 0; {
		if written, err = capture.Retry(ctx, db); err != nil { // the changes stay, and are reported below
			s.log.Debug("captured changes not written", "error", err)
		}
	}
	faults, err := capture.Faults(ctx, db, source.Layers(s.config))
	var all []string
	for _, f := range faults {
		all = append(all, f.Table+": "+f.Why)
	}
	return strings.Join(all, "; "), err
}
