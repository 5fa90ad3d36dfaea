// Package notice lets a log record say how a command that prints a result shows it. The kind travels in the record's context, so the log
// does not change.
package notice

import "context"

// Kind is how a record is shown.
type Kind int

// The kinds.
const (
	// Plain is printed if it is a warning.
	Plain Kind = iota
	// Wait says what the command waits for, and becomes its progress.
	Wait
	// InResult is not printed, because commands report it themselves.
	InResult
)

type key struct{}

// Mark returns the context with which a record of this kind is logged.
func (k Kind) Mark(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, k) }

// Of returns the kind of a record, from the context that its handler gets.
func Of(ctx context.Context) Kind {
	k, _ := ctx.Value(key{}).(Kind)
	return k
}
