package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// record is what is known of the finished runs of a piece.
type record struct {
	Passed *version // of the last pass; nil: none
	Failed *version // of the last run, if that has failed
	Took   time.Duration
	// PassedAt is when the last pass ended. It is zero if there was none.
	PassedAt time.Time
}

type state string

const (
	passed state = "passed" // for the present code
	failed state = "failed"
	stale  state = "stale"
	notRun state = "not run"
)

func (r record) stateFor(present version) state {
	switch {
	case r.Failed != nil:
		return failed
	case r.Passed == nil:
		return notRun
	case r.Passed.Sum != present.Sum:
		return stale
	}
	return passed
}

func (p piece) recordPath() string { return filepath.Join(p.suite.statePath(), p.name+".json") }
func (p piece) logPath() string    { return filepath.Join(p.suite.statePath(), p.name+".log") }

func (p piece) readRecord() (r record, err error) {
	text, err := os.ReadFile(p.recordPath())
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	} else if err != nil {
		return r, err
	}
	if err := json.Unmarshal(text, &r); err != nil {
		return r, fmt.Errorf("read %s: %w: delete it, and the piece runs again", p.recordPath(), err)
	}
	return r, nil
}

// writeRecord replaces the record whole or not at all.
func (p piece) writeRecord(r record) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	draft := p.recordPath() + ".new"
	if err := os.WriteFile(draft, text, 0o644); err != nil {
		return err
	}
	return os.Rename(draft, p.recordPath())
}
