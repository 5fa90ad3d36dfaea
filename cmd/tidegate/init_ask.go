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

// about asks the questions of an outbox. From the first that the user leaves open, all stay open.
func (a *prompter) about(ctx context.Context, f *detect.Find) error {
	for a.in != nil && len(f.Questions) > 0 {
		answer, err := a.choose(ctx, f.Table, f.Questions[0])
		if answer == nil {
			return err
		}
		f.Answer(*answer)
	}
	return nil
}

func (a *prompter) choose(ctx context.Context, table string, q config.Question) (*config.Answer, error) {
	fmt.Fprintln(a.out, screen.Printable(table+": "+q.Text))
	for i, answer := range q.Answers {
		fmt.Fprintf(a.out, "  %d  %s\n", i+1, screen.Printable(answer.Meaning))
	}
	for {
		fmt.Fprint(a.out, "Type a number, or press Enter to decide in the file: ")
		line, err := a.readLine(ctx)
		if line == "" {
			fmt.Fprintln(a.out)
			return nil, err
		}
		if n, _ := strconv.Atoi(line); n >= 1 && n <= len(q.Answers) {
			fmt.Fprintln(a.out)
			return &q.Answers[n-1], nil
		}
	}
}

// readLine returns the next line, or "" at the end of the input. A signal ends the wait.
func (a *prompter) readLine(ctx context.Context) (string, error) {
	read := make(chan string, 1)
	go func() {
		line, _ := a.in.ReadString('\n') // after an error the question stays open
		read <- line
	}()
	select {
	case line := <-read:
		return strings.TrimSpace(line), nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}
