package demo

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/short"
)

const (
	indent = "  "
	// eventWidth lets an indented event fit into 80 columns.
	eventWidth = 77
)

// begin prints the title of the next scene.
func (s *story) begin(title string) {
	s.scene++
	s.out.Heading(fmt.Sprintf("%d. %s", s.scene, title))
}

func (s *story) narrate(text string) { s.out.Labelled(screen.Plain, indent, text) }

func (s *story) prompt(command string) { s.out.Exact(screen.Doubtful, indent+"$ "+command, "") }

func (s *story) showEvent(m jetstream.Msg) {
	s.narrate(short.Line(m.Subject()+"  "+gist(m.Headers(), m.Data()), eventWidth))
}

// command runs a command of tidegate, and shows its output. It fails unless the command ends with the exit code want.
func (s *story) command(ctx context.Context, want int, args ...string) error {
	s.prompt("tidegate " + strings.Join(args, " "))
	p, err := s.program.start(ctx, args[0]+".log", nil, args...)
	if err != nil {
		return err
	}
	<-p.ended
	output, err := os.ReadFile(p.log)
	if err != nil {
		return err
	}

	code := p.cmd.ProcessState.ExitCode()
	tone := screen.Good
	if code != 0 {
		tone = screen.Bad
	}
	s.quote(tone, string(output))

	switch code {
	case want:
		return nil
	case exitcode.Found:
		return &exitcode.Error{Code: code, Err: p.failure()}
	default:
		return p.failure()
	}
}

// label matches the first column of a line, or else its indentation and its mark as an item of a list.
var label = regexp.MustCompile(`^\S.{0,14}?\s{2,}|^\s*(-\s)?`)

// quote prints the output of a process beside a bar, without its empty lines. Long lines are wrapped beside their label.
func (s *story) quote(tone screen.Tone, output string) {
	for line := range strings.Lines(output) {
		line = screen.InLine(strings.TrimSuffix(line, "\n"))
		if line != "" {
			column := len(label.FindString(line))
			s.out.Quote(tone, line[:column], line[column:])
		}
	}
}
