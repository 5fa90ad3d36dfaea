// Package exitcode defines the exit codes, and an error that carries one together with a hint for the operator.
package exitcode

import "errors"

// The exit codes. Scripts and supervisors rely on them.
const (
	OK         = 0
	Unexpected = 1 // a bug, or an error of no other class
	Usage      = 2 // command line or configuration
	Found      = 3 // a check found something
	SlotLost   = 4 // slot lost, dropped or missing
	Postgres   = 5 // PostgreSQL refused something
	NATS       = 6 // NATS or a stream refused something or lost data
	Drift      = 7 // drift or divergence
)

// Error is an error that ends the process with exit code Code. Hint is what the operator can do, if possible a command or statement.
type Error struct {
	Code int
	Err  error
	Hint string
	// Denied is set if a permission is missing. A running bridge waits for it, and does not end.
	Denied bool
}

// Error returns the cause only. The hint is printed on its own line.
func (e *Error) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// EndsProcessWith returns the exit code. Code calls it.
func (e *Error) EndsProcessWith() int { return e.Code }

// Code returns the exit code for err: the outermost one in its chain, OK for nil, and Unexpected for any other error. A command
// that a signal has stopped cleanly returns nil.
func Code(err error) int {
	var coded interface{ EndsProcessWith() int } // not ExitCode: *exec.ExitError has that method, for another process
	switch {
	case err == nil:
		return OK
	case errors.As(err, &coded):
		return coded.EndsProcessWith()
	default:
		return Unexpected
	}
}

// Hint returns the outermost hint in err's chain, or "".
func Hint(err error) string {
	for err != nil {
		var e *Error
		if !errors.As(err, &e) {
			return ""
		}
		if e.Hint != "" {
			return e.Hint
		}
		err = e.Err
	}
	return ""
}
