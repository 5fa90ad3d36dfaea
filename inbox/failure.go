package inbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// failure is an error of the handler, or of the commit of its work. All other errors are the consumer's own.
type failure struct {
	// err may quote a payload, as errors of parsers and of PostgreSQL do. So its text goes only to the table of parked events.
	err error
	// summary replaces that text elsewhere. It may be empty.
	summary string
	// transient is set after a deadlock, a serialization failure or a lost connection. They are worth another attempt at once.
	transient bool
}

// failureOf returns the failure of a request.
func failureOf(result receiver.Result) *failure {
	return &failure{err: errors.New(cmp.Or(result.Quoted, result.Reason)), summary: result.Reason}
}

// Error names the kind of the failure, and has no text of the application.
func (f *failure) Error() string {
	switch state := sqlState(f.err); {
	case f.summary != "":
		return f.summary
	case state != "":
		return "SQLSTATE " + state
	case errors.Is(f.err, context.DeadlineExceeded):
		return context.DeadlineExceeded.Error()
	}
	return fmt.Sprintf("an error of type %T", f.err)
}

func (f *failure) Unwrap() error { return f.err }

// isFinal reports whether the event is parked after this attempt, which is counted from 1.
func (f *failure) isFinal(attempt int) bool { return !f.transient || attempt >= 3 }
