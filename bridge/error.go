package bridge

import "github.com/tidegate-cdc/tidegate/internal/process/exitcode"

// Kind says where the cause of an Error lies. Its value is the exit code with which `tidegate run` would end.
type Kind int

// The kinds of errors. A later release may add more.
const (
	KindUnexpected    Kind = 1 // a bug, or an error of no other kind
	KindConfiguration Kind = 2 // the configuration is wrong; a new start does not help
	KindSlotLost      Kind = 4 // the slot is lost, dropped or missing
	KindPostgres      Kind = 5 // PostgreSQL has refused something
	KindNATS          Kind = 6 // NATS has refused something, or has lost data
	KindDrift         Kind = 7 // the publication, a table or the database has changed; a new start does not help
)

// Error is a failure that needs a person.
type Error struct {
	Kind Kind
	Err  error  // the cause
	Hint string // what to do, such as a command to run; "" if it is not known, or is a part of the cause
}

// Error returns the cause and the hint.
func (e *Error) Error() string {
	if e.Hint == "" {
		return "tidegate: " + e.Err.Error()
	}
	return "tidegate: " + e.Err.Error() + "; what to do: " + e.Hint
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// exported returns err as an *Error, or nil.
func exported(err error) error {
	if err == nil {
		return nil
	}
	return &Error{Kind: Kind(exitcode.Code(err)), Err: err, Hint: exitcode.Hint(err)}
}
