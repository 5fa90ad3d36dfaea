package screen

import (
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"

	"github.com/rivo/uniseg"

	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// Progress shows on standard error how far a command is. On a terminal it is one line that appears after a second, and rewrites itself.
// In a pipe it is a line every ten seconds. It is safe for concurrent use.
type Progress struct {
	mu      sync.Mutex // also held while a Screen writes
	screen  *Screen
	step    step
	visible bool
}

// step is what a command is doing. of is 0 if the total is unknown.
type step struct {
	doing    string
	done, of int64
	began    time.Time
	before   int64 // rows that were done when it began
}

const (
	progressAfter      = time.Second
	progressOnTerminal = 200 * time.Millisecond
	progressInPipe     = 10 * time.Second
)

// Start shows the progress until the returned function is called, which may be called more than once.
func (p *Progress) Start(doing string) (stop func()) {
	p.Set(doing, 0, 0)
	every := progressInPipe
	if p.screen.controls {
		every = progressOnTerminal
	}
	began, tick, done := time.Now(), time.NewTicker(every), make(chan struct{})
	var showing sync.WaitGroup
	showing.Go(func() {
		for {
			select {
			case now := <-tick.C:
				p.show(now, now.Sub(began))
			case <-done:
				return
			}
		}
	})
	return sync.OnceFunc(func() {
		tick.Stop()
		close(done)
		showing.Wait()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.erase()
	})
}

// Set says what the command is doing, and with how many rows it is done. of is 0 if the total is unknown.
func (p *Progress) Set(doing string, done, of int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if doing != p.step.doing || done < p.step.done {
		p.step = step{doing: doing, began: time.Now(), before: done}
	}
	p.step.done, p.step.of = done, of
}

func (p *Progress) show(now time.Time, elapsed time.Duration) {
	if elapsed < progressAfter {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	line := "[" + elapsed.Round(time.Second).String() + "] " + InLine(p.step.text(now))
	if !p.screen.controls {
		_, _ = io.WriteString(p.screen.to, line+"\n")
		return
	}
	_, _ = io.WriteString(p.screen.to, "\r\x1b[K"+fit(line, p.screen.width-1)) // a wrapped line could not be erased
	p.visible = true
}

// erase removes the line from a terminal. The caller holds the lock.
func (p *Progress) erase() {
	if p.visible {
		_, _ = io.WriteString(p.screen.to, "\r\x1b[K")
		p.visible = false
	}
}

func (s *step) text(now time.Time) string {
	if s.done == 0 {
		return s.doing
	}
	text := s.doing + ": " + grouped(s.done)
	if s.of >= s.done {
		text += " of " + grouped(s.of)
	}
	text += units.Agree(max(s.done, s.of), " row", " rows")
	took := now.Sub(s.began).Seconds()
	if took < 1 || s.done == s.before {
		return text
	}
	rate := float64(s.done-s.before) / took
	text += fmt.Sprintf(", %s/s", grouped(int64(rate+0.5)))
	if s.of > s.done {
		text += fmt.Sprintf(", about %v left", time.Duration(float64(s.of-s.done)/rate+1)*time.Second)
	}
	return text
}

func grouped(n int64) string {
	digits := strconv.FormatInt(n, 10)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// fit returns as much of a text as fits into a number of columns.
func fit(text string, columns int) string {
	for g := uniseg.NewGraphemes(text); g.Next(); {
		if columns -= g.Width(); columns < 0 {
			end, _ := g.Positions()
			return text[:end]
		}
	}
	return text
}
