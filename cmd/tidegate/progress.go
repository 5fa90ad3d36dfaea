package main

import (
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
)

// progress prints how far a long operation is. On a terminal it rewrites a single line. Elsewhere it prints a line for each new
// step, and one every ten seconds.
type progress struct {
	w     io.Writer
	line  bool
	doing string
	shown time.Time
}

const (
	progressOnTerminal = 100 * time.Millisecond
	progressElsewhere  = 10 * time.Second
)

func newProgress(w io.Writer, quiet bool) *progress {
	if quiet {
		w = io.Discard
	}
	if screen := terminal(w); screen != nil {
		return &progress{w: screen, line: true}
	}
	return &progress{w: w}
}

func (p *progress) show(doing, far string) {
	every := progressElsewhere
	if p.line {
		every = progressOnTerminal
	}
	if doing == p.doing && time.Since(p.shown) < every {
		return
	}
	p.doing, p.shown = doing, time.Now()
	if p.line {
		fmt.Fprintf(p.w, "\r\x1b[K%s: %s", doing, far)
		return
	}
	fmt.Fprintf(p.w, "%s: %s\n", doing, far)
}

func (p *progress) compare(far missing.Progress) { p.show(far.Doing, far.String()) }

// showElapsed shows on a terminal what the command is doing and for how long, from the first second on. It is for work whose
// progress is unknown. The returned function clears the line. Elsewhere nothing is printed.
func showElapsed(w io.Writer, doing string) (end func()) {
	if terminal(w) == nil {
		return func() {}
	}
	p, began, tick, done := newProgress(w, false), time.Now(), time.NewTicker(time.Second), make(chan struct{})
	var showing sync.WaitGroup
	showing.Go(func() {
		for {
			select {
			case <-tick.C:
				p.show(doing, time.Since(began).Round(time.Second).String())
			case <-done:
				return
			}
		}
	})
	return func() {
		tick.Stop()
		close(done)
		showing.Wait()
		p.end()
	}
}

// end clears the line.
func (p *progress) end() {
	if p.line && p.doing != "" {
		fmt.Fprint(p.w, "\r\x1b[K")
	}
}
