package errorpolicy

import (
	"cmp"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/wire"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Policy decides which errors of consecutive sessions end the process. Until the bridge is running, the function Fatal decides, so that
// a wrong set-up fails at once.
//
// From then on, an error of a server or of the network ends the process only if waiting cannot help. docs/operations.md lists those errors.
type Policy struct {
	running         bool
	wasReady        bool
	mayBeAccidental bool // the last error is of a kind that gets one retry
}

// Running records that the bridge has begun to publish, or to stand by.
func (p *Policy) Running() { p.running = true }

// Ready records that the bridge has been ready. A permission that it lacks was then taken away, and may come back.
func (p *Policy) Ready() { p.wasReady = true }

// Fatal returns nil if the next session may succeed, otherwise the *exitcode.Error that ends the process. It allows one retry after errors that
// may be accidental: malformed bytes may have been damaged in transit, and a walsender that does not hold the slot may have ended while it
// was inspected. It remembers whether err was such an error, so call it exactly once for each session that ends.
func (p *Policy) Fatal(err error) error {
	alreadyRetried := p.mayBeAccidental
	p.mayBeAccidental = errors.Is(err, wire.ErrMalformed) || errors.Is(err, decoder.ErrMalformed) || errors.Is(err, slot.ErrNotHeld)
	if p.mayBeAccidental && !alreadyRetried {
		return nil
	}

	fatal := Fatal(err)
	waits := p.running && (p.wasReady || !isDenied(err))
	if fatal == nil || waits && mayPass(err, exitcode.Code(fatal)) {
		return nil
	}
	return fatal
}

// mayPass reports whether an error for which Fatal has an exit code may pass by itself. A session can end with several errors, so each
// reason to end is looked for first. True makes a running bridge retry, and false ends the process with code.
func mayPass(err error, code int) bool {
	switch {
	case IsLost(err), IsDrift(err):
		return false
	case isDenied(err), kvrecord.Damage(err) != nil: // an operator may end it at any time
		return true
	case IsCoded(err):
		return false
	case code == exitcode.Postgres:
		return mayPassInPostgres(err)
	case code == exitcode.NATS:
		return mayPassInNATS(err)
	case code == exitcode.Drift:
		return IsNotCovered(err) && !IsSchema(err)
	}
	return code == exitcode.Unexpected && isAnswerOfNATS(err)
}

// isDenied reports whether PostgreSQL or NATS has denied a permission.
func isDenied(err error) bool {
	if coded, is := errors.AsType[*exitcode.Error](err); is {
		return coded.Denied
	}
	return pgerr.Is(err, pgerr.InsufficientPrivilege) || errors.Is(err, nats.ErrPermissionViolation)
}

// lastingStates returns the SQLSTATEs that end a running bridge.
func lastingStates() []string {
	return []string{
		"3F000", "42P01", "42703", // a schema, table or column does not exist
		"42804", "42883", // a column has a type that does not fit
		"54000",          // a row is too large to be sent
		"22021", "22P05", // a value cannot be converted to UTF-8
		"58P01", // a file is missing, such as WAL that the slot needs
	}
}

// mayPassInPostgres is mayPass for the exit code Postgres. An error may pass unless it is known to last.
func mayPassInPostgres(err error) bool {
	var (
		server  *pgconn.PgError
		refused *slot.RefusedError
	)
	switch {
	case errors.As(err, &server):
		return !slices.Contains(lastingStates(), server.Code)
	case errors.As(err, &refused): // without a cause, one of our own checks has failed
		return refused.Err != nil || refused.Check == slot.CheckServer || IsSynchronous(err)
	}
	return !is[*slot.CreateTimeoutError](err)
}

// mayPassInNATS is mayPass for the exit code NATS. An error that no case names may pass only if it is an answer of the server. A closedError may
// wrap one of the errors that last, so it is checked before them.
func mayPassInNATS(err error) bool {
	var stream *publish.StreamError
	class, reason := publish.Classify(err)
	switch {
	case class == publish.Poison: // a record of the bridge exceeds a limit
		return true
	case is[closedError](err):
		return reason != publish.ReasonPermission // a restart may renew refused credentials
	case is[*publish.RefusedError](err), is[*publish.CheckpointError](err), reason == publish.ReasonLost, reason == publish.ReasonPermission:
		return false
	case errors.As(err, &stream): // without a cause, the stream's settings are unfit
		return stream.Err != nil || stream.LacksSubject
	}
	return isAnswerOfNATS(err)
}

// closedError is the reason for which a connection to NATS cannot be used any more.
type closedError struct{ NATSError }

func (e closedError) Unwrap() error { return e.NATSError }

// Closed marks the reason for which a connection to NATS cannot be used any more, such as a limit that the server has lowered. A new
// connection may work.
func Closed(err error) error { return closedError{NATSError{err}} }

// Describe returns the text of an error, and adds its cause where the words of NATS do not name it, or the step for a damaged record.
func Describe(err error) string {
	if errors.Is(err, ErrWiped) {
		return err.Error() + "; " + wipedHint
	}
	if damaged := kvrecord.Damage(err); damaged != nil {
		return err.Error() + "; " + damaged.Hint
	}
	if publish.IsStreamFull(err) {
		return "NATS has no room (" + publish.ReasonStreamFull + "): " + err.Error()
	}
	return err.Error()
}

// MakeRoom is the advice for publish.ReasonStreamFull.
const MakeRoom = "raise the limit that is reached: the stream's max_bytes or max_msgs, the account's storage, or the server's max_file_store or disk. " +
	"Other streams may have reserved the storage with their max_bytes"

// FindBlocker is the advice for ErrHeldUp.
const FindBlocker = "see in pg_stat_activity what the bridge waits for. If pg_blocking_pids(pid) names a session, " +
	"let it finish, or end it with SELECT pg_terminate_backend(pid)"

func isAnswerOfNATS(err error) bool {
	return is[*publish.AckError](err) || is[jetstream.JetStreamError](err) || errors.Is(err, publish.ErrNotAck)
}

// IsSynchronous reports whether the bridge's walsender would count as a synchronous standby.
func IsSynchronous(err error) bool {
	var refused *slot.RefusedError
	return errors.As(err, &refused) && refused.Check == slot.CheckSynchronous
}

// WaitingHint returns what an operator can do about an error that a running bridge waits out, or "".
func WaitingHint(err error) string {
	switch side, _ := Reason(err); {
	case errors.Is(err, ErrWiped):
		return wipedHint
	case IsSynchronous(err):
		return "the bridge stays disconnected meanwhile. Patroni sets * while it has no synchronous replica: bring one back. Otherwise name the real standbys"
	case IsNotCovered(err):
		return "if a controller such as NACK or Terraform owns the stream, add the subject to its list: see docs/high-availability.md"
	case IsCoded(err):
		return exitcode.Hint(err)
	case publish.IsStreamFull(err):
		if refused, is := errors.AsType[*publish.StreamError](err); is {
			return cmp.Or(refused.Fix, MakeRoom)
		}
		return MakeRoom
	case errors.Is(err, ErrLookupFails):
		return "tidegate doctor tries a look-up, and shows what to do"
	case errors.Is(err, ErrHeldUp):
		return FindBlocker
	case side == SideNATS:
		return publish.Explain(err)
	case pgsession.IsStandby(err), pgsession.IsFull(err):
		return slot.Explain(err)
	case slot.Transient(err):
		return ""
	}
	return cmp.Or(slot.Explain(err), serverHint(err))
}
