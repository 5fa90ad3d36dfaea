// Package errorpolicy decides what an error means for the process: retry with another session, or end with an exit code and a hint.
package errorpolicy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// These errors end a session. The next session resolves them.
var (
	// ErrShutdown means that PostgreSQL is shutting down.
	ErrShutdown = errors.New("postgres is shutting down")
	// ErrConcurrentStart means that another instance has created or dropped the slot, or
	// written the checkpoint, since this one inspected them.
	ErrConcurrentStart = errors.New("another instance is starting this source")
	// ErrStalled means that this process did not run for a while: a signal stopped it, or its machine was suspended. PostgreSQL
	// may have given the slot to another instance, which may have published what is still in this process's buffers.
	ErrStalled = errors.New("this process did not run for a while; another instance may have taken over")
	// ErrMoved means that the session has begun on a server that its address has left.
	ErrMoved = errors.New("postgres.url now leads to another or a restarted server")
	// ErrPublicationGrew means that rows have arrived from a table that was added to a publication after the session began.
	ErrPublicationGrew = errors.New("a table was added to a publication since the session began")
	// ErrNoPublication means that a source without outboxes lacks their empty publication, as during pg_restore --clean. No row depends on
	// that publication, but the slot cannot be read without it.
	ErrNoPublication = errors.New("the slot's publication is missing")
	// ErrSlotPassed means that the slot has passed the LSN at which the features' publication
	// was created. The next session reads that publication.
	ErrSlotPassed = errors.New("the slot has passed the creation of the features' publication")
	// ErrHeldUp means that the time of a polled batch has run out while it waited for PostgreSQL.
	ErrHeldUp = errors.New("the batch has waited too long for PostgreSQL")
	// ErrLookupFails is an ErrHeldUp whose cause is no other session: each attempt at a geometry look-up has ended in an error.
	ErrLookupFails = fmt.Errorf("%w", ErrHeldUp)
	// ErrOutboxChanged means that the application has changed rows or columns that a polled batch was using.
	ErrOutboxChanged = errors.New("the outbox was changed during a batch, whose rows will be read again")
)

// ErrWiped means that a running poller has found NATS empty. It waits until the data is back, or until a recovery.
var ErrWiped = errors.New("NATS has lost the stream and the records of this source, or cannot read them")

const wipedHint = "leave this bridge running, because a new one would create the stream, and NATS would discard files that it cannot read. " +
	"Check the storage and the encryption key of NATS. If the data is gone for good, run tidegate recover"

// restarts lists the errors that the next session resolves.
var restarts = []error{
	ErrShutdown, ErrConcurrentStart, ErrStalled, ErrMoved, ErrPublicationGrew, ErrNoPublication, ErrSlotPassed, ErrHeldUp, ErrOutboxChanged,
	slot.ErrSilent, slot.ErrFeaturesAbsent, slot.ErrChangesAbsent, slotlock.ErrLost,
}

// Fatal returns nil if the next session may succeed. Otherwise it returns the *exitcode.Error that ends the process.
// err must not be nil. One that has an exit code is returned as it is. Otherwise the first classifier that knows the error decides. An unknown
// error ends the process. Between sessions, the bridge asks Policy.Fatal, which waits out more errors.
func Fatal(err error) error {
	if IsCoded(err) {
		return err
	}
	for _, classify := range []func(error) (int, string, bool){classifyTable, classifySlot, classifyNATS} {
		switch code, hint, known := classify(err); {
		case !known:
		case code == transient:
			return nil
		default:
			return &exitcode.Error{Code: code, Err: err, Hint: hint}
		}
	}
	if slot.Transient(err) {
		return nil
	}
	hint := cmp.Or(slot.Explain(err), serverHint(err))
	if hint != "" || is[*pgconn.PgError](err) {
		return &exitcode.Error{Code: exitcode.Postgres, Err: err, Hint: hint}
	}
	return &exitcode.Error{Code: exitcode.Unexpected, Err: err}
}

// serverHint returns the advice for a lock timeout and for an internal error of PostgreSQL, and "" for any other error.
func serverHint(err error) string {
	if pgsession.IsLockTimeout(err) {
		return pgsession.UnlockAdvice
	}

	server, is := errors.AsType[*pgconn.PgError](err)
	if !is || !strings.HasPrefix(server.Code, "XX") {
		return ""
	}
	return "look in the log of PostgreSQL. If the error repeats with a slot, tidegate doctor checks whether PostgreSQL can still decode it"
}

// ToExit returns the error with which a command ends. A command does not retry, so transient errors get an exit code too.
// nil and a cancellation are returned as they are.
func ToExit(err error) error {
	if err == nil || errors.Is(err, context.Canceled) {
		return err
	}
	if fatal := Fatal(err); fatal != nil {
		return fatal
	}
	code, hint := exitcode.Postgres, slot.Explain(err)
	if is[NATSError](err) {
		code, hint = exitcode.NATS, publish.Explain(err)
	}
	return &exitcode.Error{Code: code, Err: err, Hint: cmp.Or(hint, "try again, or run tidegate doctor")}
}

// The values of the label side of tidegate_reconnects_total.
const (
	SidePostgres = "postgres"
	SideNATS     = "nats"
)

// Reason returns why a session ended, as the labels of tidegate_reconnects_total.
// An error that it does not know counts as a lost connection to PostgreSQL, so SidePostgres is no proof of the origin. See PostgresFault.
func Reason(err error) (side, reason string) {
	switch {
	case errors.Is(err, ErrShutdown):
		return SidePostgres, "shutdown"
	case errors.Is(err, slot.ErrSilent), errors.Is(err, pgsession.ErrUnanswered):
		return SidePostgres, "silent"
	case errors.Is(err, ErrStalled):
		return SidePostgres, "frozen"
	case errors.Is(err, ErrConcurrentStart), is[*slot.ActiveError](err), IsConflict(err):
		return SidePostgres, "taken"
	case errors.Is(err, ErrWiped):
		return SideNATS, publish.ReasonLost
	case is[NATSError](err), isAnswerOfNATS(err), IsNotCovered(err):
		_, reason = publish.Classify(err)
		return SideNATS, reason
	}
	return SidePostgres, "lost"
}

// transient means that there is no exit code: the bridge retries.
const transient = -1

// classifyTable returns the exit code and the hint for an error in reading or comparing an outbox. If known is false, Fatal asks the next
// classifier.
func classifyTable(err error) (code int, hint string, known bool) {
	var (
		key       *outboxsql.KeyError
		schema    *event.SchemaError
		unordered *outboxsql.OrderError
		window    *missing.WindowError
		tempFile  *missing.TempFileError
	)
	switch {
	case errors.As(err, &key):
		return exitcode.Drift, key.Hint(), true
	case errors.As(err, &schema):
		return exitcode.Drift, "set outboxes[].columns to the table's columns, or revert the table if no row was written since; " +
			"with a slot, rows written before the change are published, and nothing after it is confirmed", true
	case errors.As(err, &unordered):
		return exitcode.Usage, unordered.Hint() + "; or publish them in the order of created_at: tidegate replay and verify --repair accept --unordered", true
	case errors.As(err, &window):
		return exitcode.Usage, window.Hint(), true
	case errors.As(err, &tempFile):
		return exitcode.Usage, tempFile.Hint(), true
	}
	return 0, "", false
}

// classifySlot is like classifyTable, for the errors of package slot and those in restarts. code may be transient.
func classifySlot(err error) (code int, hint string, known bool) {
	for _, restart := range restarts {
		if errors.Is(err, restart) {
			return transient, "", true
		}
	}
	var (
		refused *slot.RefusedError
		missing *slot.MissingSlotError
		lost    *slot.LostError
		drift   *slot.DriftError
	)
	switch {
	case is[*slot.ActiveError](err):
		return transient, "", true
	case errors.As(err, &refused):
		return exitcode.Postgres, refused.Hint(), true
	case errors.As(err, &missing):
		return exitcode.SlotLost, missing.Hint(), true
	case errors.As(err, &lost):
		return exitcode.SlotLost, lost.Hint(), true
	case errors.As(err, &drift):
		return exitcode.Drift, drift.Hint(), true
	case is[*slot.CreateTimeoutError](err):
		return exitcode.Postgres, slot.Explain(err), true
	}
	return 0, "", false
}

// NATSError marks an error as coming from NATS, so that publish.Classify is applied to it.
type NATSError struct{ error }

// Unwrap returns the marked error.
func (e NATSError) Unwrap() error { return e.error }

// FromNATS marks an error as coming from NATS. It returns nil for nil.
func FromNATS(err error) error {
	if err == nil || errors.Is(err, slotlock.ErrLost) { // a write to NATS checks the start lock, which is in PostgreSQL
		return err
	}
	return NATSError{err}
}

// ToNATSExit returns err with the exit code for NATS, whatever its kind. A cancellation is returned as it is.
func ToNATSExit(err error) error {
	if errors.Is(err, context.Canceled) {
		return err
	}
	return &exitcode.Error{Code: exitcode.NATS, Err: err, Hint: publish.Explain(err)}
}

// classifyNATS is like classifyTable, for errors about streams and the checkpoint. code may be transient. Apart from the errors that it names,
// it knows only those that FromNATS has marked.
func classifyNATS(err error) (code int, hint string, known bool) {
	var (
		refused  *publish.RefusedError
		covered  *publish.NotCoveredError
		diverged *history.DivergedError
	)
	switch {
	case errors.As(err, &diverged):
		return exitcode.Drift, diverged.Hint(), true
	case errors.As(err, &covered):
		return exitcode.Drift, covered.Hint(), true
	case errors.Is(err, ErrWiped):
		return transient, "", true
	case IsConflict(err): // another instance has taken over the source: stand by
		return transient, "", true
	case errors.As(err, &refused): // the client has stopped reconnecting, even if the cause looks transient
		return exitcode.NATS, refused.Hint(), true
	case !is[NATSError](err):
		return 0, "", false
	}
	if class, _ := publish.Classify(err); class == publish.Transient {
		return transient, "", true
	}
	return exitcode.NATS, publish.Explain(err), true
}

// is reports whether err's chain has an error of type T.
func is[T error](err error) bool {
	if err == nil { // most rows have none, and t would be allocated for each
		return false
	}
	var t T
	return errors.As(err, &t)
}

// IsCoded reports whether err carries an exit code.
func IsCoded(err error) bool { return is[*exitcode.Error](err) }

// IsDrift reports whether err means that the publication or a table has changed so that rows may be missing. Every error with
// exit code Drift counts.
func IsDrift(err error) bool {
	return is[*slot.DriftError](err) || IsCoded(err) && exitcode.Code(err) == exitcode.Drift
}

// IsConflict reports whether another instance has written the checkpoint.
func IsConflict(err error) bool { return is[*publish.ConflictError](err) }

// IsSchema reports whether a table cannot be read as configured.
func IsSchema(err error) bool { return is[*event.SchemaError](err) }

// IsUnfitKey reports whether a table has the columns of its events, but does not fit another key of its outbox.
func IsUnfitKey(err error) bool { return is[*outboxsql.KeyError](err) }

// IsMissingSlot reports whether the slot does not exist.
func IsMissingSlot(err error) bool { return is[*slot.MissingSlotError](err) }

// IsNotCovered reports whether a stream does not accept a subject of an outbox.
func IsNotCovered(err error) bool { return is[*publish.NotCoveredError](err) }

// IsLost reports whether NATS has lost what it acknowledged, or an acknowledgement was
// forged. Then nothing more may be confirmed to PostgreSQL.
func IsLost(err error) bool { return publish.IsLoss(err) }
