package screen

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/rivo/uniseg"
)

// Footer keeps lines in view below the output of a Screen. It changes no mode of the terminal, so a killed process leaves nothing to restore.
// Its methods may be called concurrently.
type Footer struct {
	screen *Screen
	to     io.Writer

	mu    sync.Mutex
	drawn string // draws the lines, and moves the cursor back above them
}

// WithFooter returns a screen that wraps its lines also in a pipe, and its footer, which only a terminal shows.
func WithFooter(w io.Writer) (*Screen, *Footer) {
	s := newScreen(w, &Progress{})
	f := &Footer{screen: s, to: s.to}
	s.to = f
	s.width = cmp.Or(s.width, usualWidth)
	return s, f
}

// Show replaces the lines of the footer. Without lines, it removes the footer.
func (f *Footer) Show(lines ...string) {
	if !f.screen.controls {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.drawn = f.draw(lines)
	fmt.Fprint(f.to, eraseBelow+f.drawn)
}

const eraseBelow = "\r\x1b[J"

// draw returns the text for f.drawn, and prints nothing. To move the cursor back, it counts the rows that the terminal adds by wrapping.
func (f *Footer) draw(lines []string) string {
	if len(lines) == 0 {
		return ""
	}
	width := f.screen.width
	var b strings.Builder
	b.WriteString("\n" + f.screen.paint(faint, strings.Repeat("─", min(width, usualWidth)-1)))
	rows := 1
	for _, line := range lines {
		line = InLine(line)
		b.WriteString("\n" + line)
		rows += 1 + (uniseg.StringWidth(line)-1)/width
	}
	fmt.Fprintf(&b, "\r\x1b[%dA", rows)
	return b.String()
}

// Write prints whole lines above the footer.
func (f *Footer) Write(lines []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.drawn == "" {
		return f.to.Write(lines)
	}
	if _, err := io.WriteString(f.to, eraseBelow+string(lines)+f.drawn); err != nil {
		return 0, err
	}
	return len(lines), nil
}
