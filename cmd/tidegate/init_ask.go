package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/operate/setup"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// prompter puts init's questions to the user.
type prompter struct {
	in  *bufio.Reader // nil: nobody can answer
	out io.Writer
}

// newPrompter returns a prompter that asks only on a terminal, and never if quiet is set.
func newPrompter(in io.Reader, out io.Writer, quiet bool) *prompter {
	if !quiet && screen.IsTerminal(in) && screen.IsTerminal(out) {
		return &prompter{bufio.NewReader(in), out}
	}
	return &prompter{out: out}
}

// ask asks the questions of the outboxes. From the first that the user leaves open, all of that outbox stay open.
func (p *prompter) ask(ctx context.Context, outboxes []detect.Find) (setup.Answers, error) {
	answers := setup.Answers{}
	if p.in == nil {
		return answers, nil
	}

	for _, outbox := range outboxes {
		for _, question := range outbox.Questions {
			answer, err := p.choose(ctx, outbox.Table, question)
			if err != nil {
				return nil, err
			}
			if answer == nil {
				break
			}
			answers[outbox.Table] = append(answers[outbox.Table], *answer)
		}
	}
	return answers, nil
}

// choose returns the answer that the user types, or nil if the question stays open.
func (p *prompter) choose(ctx context.Context, table string, q config.Question) (*config.Answer, error) {
	fmt.Fprintln(p.out, screen.Printable(table+": "+q.Text))
	for i, answer := range q.Answers {
		fmt.Fprintf(p.out, "  %d  %s\n", i+1, screen.Printable(answer.Meaning))
	}

	for {
		fmt.Fprint(p.out, "Type a number, or press Enter to decide in the file: ")
		line, err := p.readLine(ctx)
		if line == "" {
			fmt.Fprintln(p.out)
			return nil, err
		}
		if n, _ := strconv.Atoi(line); n >= 1 && n <= len(q.Answers) {
			fmt.Fprintln(p.out)
			return &q.Answers[n-1], nil
		}
	}
}

// readLine returns the next line, or "" at the end of the input. A signal ends the wait.
// The read then stays pending, so the prompter must not be used after an error.
func (p *prompter) readLine(ctx context.Context) (string, error) {
	read := make(chan string, 1)
	go func() {
		line, _ := p.in.ReadString('\n') // after an error the question stays open
		read <- line
	}()
	select {
	case line := <-read:
		return strings.TrimSpace(line), nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}
