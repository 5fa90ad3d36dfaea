package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// switches are the variables that choose what a target tests. A piece inherits none, so it cannot pass with less than its row says.
var switches = []string{
	"MAKEFLAGS", "MAKELEVEL", "MFLAGS",
	"EXCEPT", "FLAGS", "FORM", "FUZZTIME", "HISTORIES", "LEAST", "ONLY", "PART", "PROGRAM", "RATE",
	"ROUNDS", "ROWS", "SEED", "SEEDS", "SOAK", "STEPS", "SYNC", "UPGRADE_FROM",
}

// stopTimeout is how long an interrupted piece may take to end.
const stopTimeout = 10 * time.Second

// runPieces runs each piece that is due, one at a time. A piece that fails does not stop the others.
func runPieces(ctx context.Context, pieces []piece, o options, out io.Writer) error {
	if err := os.MkdirAll(o.suite().statePath(), 0o755); err != nil {
		return err
	}
	files, err := readTree()
	if err != nil {
		return err
	}
	if pieces, err = byLastPass(pieces); err != nil {
		return err
	}

	for n, p := range pieces {
		r, err := p.readRecord()
		if err != nil {
			return err
		}
		before := files.versionOf(p)
		isDone := r.stateFor(before) == passed && !o.again
		if !o.isWanted(p) || isDone {
			continue
		}
		fmt.Fprintf(out, "[%d/%d] %s: %s\n", n+1, len(pieces), p.name, p.command)
		began := time.Now()
		succeeded, err := p.execute(ctx)
		if err != nil || ctx.Err() != nil {
			return err
		}
		r.Took = time.Since(began)
		if files, err = readTree(); err != nil {
			return err
		}
		switch {
		case !succeeded:
			r.Failed = &before
			fmt.Fprintf(out, "  failed after %v: see %s\n", r.Took.Round(time.Second), p.logPath())
		case files.versionOf(p).Sum != before.Sum:
			fmt.Fprintln(out, "  its pass does not count, because the code has changed meanwhile")
			continue
		default:
			r.Passed, r.Failed = &before, nil
			r.PassedAt = time.Now()
			fmt.Fprintf(out, "  passed in %v\n", r.Took.Round(time.Second))
		}
		if err := p.writeRecord(r); err != nil {
			return err
		}
	}
	return nil
}

// byLastPass returns the pieces, beginning with those that have gone longest without a pass. So every piece gets its turn,
// even if each run is cut short and followed by an edit. Pieces that have never passed keep the order of the table.
func byLastPass(pieces []piece) ([]piece, error) {
	passedAt := map[string]time.Time{}
	for _, p := range pieces {
		r, err := p.readRecord()
		if err != nil {
			return nil, err
		}
		passedAt[p.name] = r.PassedAt
	}
	earlier := func(a, b piece) int { return passedAt[a.name].Compare(passedAt[b.name]) }
	return slices.SortedStableFunc(slices.Values(pieces), earlier), nil
}

// execute runs the command of a piece, which prints to its log. When ctx ends, it ends every process in the command's group.
func (p piece) execute(ctx context.Context) (succeeded bool, err error) {
	log, err := os.Create(p.logPath())
	if err != nil {
		return false, err
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, "bash", "-c", p.command)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = slices.DeleteFunc(os.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(switches, name)
	})
	// In a group of the terminal's session, a question of sudo would stop the piece without a word. Without a terminal, it fails.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = stopTimeout
	if err := cmd.Start(); err != nil {
		return false, fmt.Errorf("start %s: %w", p.name, err)
	}
	return cmd.Wait() == nil, nil
}
