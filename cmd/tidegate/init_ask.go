package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/setup"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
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

// decide asks about the tables, and then about the whole source, whose questions depend on those answers.
func (p *prompter) decide(ctx context.Context, facts setup.Facts, o setup.Options) (*setup.Result, error) {
	answers := setup.Answers{}
	if err := p.ask(ctx, answers, setup.Questions(facts, o)...); err != nil {
		return nil, err
	}
	result, err := setup.Decide(facts, o, answers)
	if err != nil {
		return nil, err
	}

	if err := p.ask(ctx, answers, setup.Open{Table: setup.WholeSource, Questions: result.Report.Questions}); err != nil {
		return nil, err
	}
	return setup.Decide(facts, o, answers)
}

// ask adds the user's answers. From the first question that the user leaves open, all of that table stay open.
func (p *prompter) ask(ctx context.Context, answers setup.Answers, all ...setup.Open) error {
	if p.in == nil {
		return nil
	}

	for _, open := range all {
		for _, question := range open.Questions {
			answer, err := p.choose(ctx, cmp.Or(open.Table, question.Key), question)
			if err != nil {
				return err
			}
			if answer == nil {
				break
			}
			answers[open.Table] = append(answers[open.Table], *answer)
		}
	}
	return nil
}

// choose returns the answer that the user types, or nil if the question stays open.
func (p *prompter) choose(ctx context.Context, about string, q config.Question) (*config.Answer, error) {
	fmt.Fprintln(p.out, screen.Printable(about+": "+q.Text))
	for i, answer := range q.Answers {
		fmt.Fprintf(p.out, "  %d  %s\n", i+1, screen.Printable(answer.Meaning))
		if answer.SQL != "" {
			fmt.Fprintln(p.out, "     init prints the SQL, and does not run it; caution: "+sqlcaution.Of(answer.SQL))
		}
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
