package publish

import (
	"errors"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// hinted is an error with a hint for the operator, which is not part of its text.
type hinted interface {
	error
	Hint() string
}

// Explain returns what an operator can do about an error of this package or of the NATS client, "" if nothing is known to help.
func Explain(err error) string {
	var h hinted
	switch {
	case err == nil:
		return ""
	case errors.As(err, &h) && h.Hint() != "":
		return h.Hint()
	case natsfault.Of(err) == natsfault.Subject: // the step depends on the user, and a *RefusedError has it
		return ""
	case lacksTier(err):
		return noTier
	}
	return natsfault.Of(err).Step()
}

const noTier = "the account has no tier for the replicas of a stream or bucket: run tidegate doctor, which prints the change"

// lacksTier reports whether a request or a message was refused because the account has no tier for a number of replicas.
func lacksTier(err error) bool {
	refused, is := errors.AsType[*AckError](err)
	refusesMessage := is && refused.ErrCode == natstier.Code
	return refusesMessage || natstier.IsMissing(err)
}

// LimitError means that a message can never be stored: it exceeds a limit, or its subject is invalid.
type LimitError struct {
	What        string
	Size, Limit int
	// Of says where the limit is set.
	Of string
}

func (e *LimitError) Error() string {
	switch {
	case e.Limit == 0:
		return pinned.CheckMessage + e.What
	case e.Of == "":
		return fmt.Sprintf(pinned.CheckMessage+"%s"+pinned.HasSize+"%d bytes, the limit is %d", e.What, e.Size, e.Limit)
	}
	return fmt.Sprintf(pinned.CheckMessage+"%s"+pinned.HasSize+"%d bytes, the limit is %d (%s)", e.What, e.Size, e.Limit, e.Of)
}

// NotCoveredError means that the stream does not accept the message's subject: subjects were removed from it, or were never there.
type NotCoveredError struct{ Stream, Subject string }

func (e *NotCoveredError) Error() string {
	return fmt.Sprintf("check message: stream %s has no subject that covers %q", e.Stream, e.Subject)
}

// Hint returns the command that adds the subject to the stream.
func (e *NotCoveredError) Hint() string {
	return fmt.Sprintf("add it with `nats stream edit %s --subjects …`, then start again; no later row was confirmed", shquote.Word(e.Stream))
}

// ErrPurged is wrapped by the LostError of a stream that has lost its oldest messages, although its limits do not explain that.
var ErrPurged = errors.New("the stream was purged")

// LostError means that a stream no longer holds what it acknowledged. The messages at stream sequences From to To may be lost. They
// were stored at After or later.
type LostError struct {
	Stream   string
	From, To uint64
	// After is zero if it is not known.
	After  time.Time
	Reason string
	// Err is ErrPurged, or nil.
	Err error
}

func (e *LostError) Error() string {
	text := fmt.Sprintf("verify stream %s: %s; messages at sequences %d to %d may be lost", e.Stream, e.Reason, e.From, e.To)
	if !e.After.IsZero() {
		text += " (stored since " + e.After.UTC().Format(time.RFC3339) + ")"
	}
	return text
}

func (e *LostError) Unwrap() error { return e.Err }

// Hint returns how to recover the messages, or continue without them.
func (e *LostError) Hint() string {
	return incident.StreamLost.Advice() + ". Or, if a backup has every message, restore the stream from it and start again"
}

// LostCheckpointError means that the checkpoint was deleted, or is older than the one that was last read or written.
type LostCheckpointError struct {
	Source, Reason string
	// Known is the checkpoint as it was last read or written.
	Known *Checkpoint
	// Now is the checkpoint as it is now. It is nil if it was deleted.
	Now *Checkpoint
}

func (e *LostCheckpointError) Error() string {
	text := fmt.Sprintf("verify checkpoint of source %q: %s; it was last written at %s up to %s", e.Source, e.Reason,
		e.Known.WrittenAt.UTC().Format(time.RFC3339), e.Known.Confirmable)
	if !e.Known.Position.IsZero() {
		text += " (position " + e.Known.Position.String() + ")"
	}
	if e.Now != nil {
		text += fmt.Sprintf(", and now ends at %s: NATS has lost what it acknowledged in between", e.Now.Confirmable)
	}
	return text
}

// Hint returns what to check, and how to continue.
func (e *LostCheckpointError) Hint() string {
	return "check whether bucket " + Bucket + " was deleted or restored, and whether the streams were too; " + incident.CheckpointLost.Advice()
}

// ConflictError means that another process has written this source's checkpoint.
type ConflictError struct {
	Source   string
	Revision uint64
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("write checkpoint of source %q: another instance wrote revision %d", e.Source, e.Revision)
}

// Hint returns how to keep two bridges apart.
func (e *ConflictError) Hint() string {
	return "give each source a name of its own (source.name), or stop the other bridge"
}

// CheckpointError means that the checkpoint cannot be decoded, or belongs to another source.
type CheckpointError struct {
	Source string
	Err    error
}

func (e *CheckpointError) Error() string {
	return fmt.Sprintf("read checkpoint of source %q: %s", e.Source, e.Err)
}
func (e *CheckpointError) Unwrap() error { return e.Err }

// Hint returns where the entry is stored and how to repair it.
func (e *CheckpointError) Hint() string {
	if errors.Is(e.Err, errNewer) {
		return fmt.Sprintf("run the tidegate version that wrote key %s of KV bucket %s. Do not delete it: it records which rows are stored", e.Source, Bucket)
	}
	return fmt.Sprintf("key %[1]s of KV bucket %[2]s records which rows are stored. If another version of tidegate has written it, run that one. "+
		"Otherwise it is damaged: stop all instances, and run: nats kv del %[2]s %[1]s && %[3]s; see docs/recovery.md#a-damaged-record", e.Source, Bucket, incident.Command)
}

// AckError is the error that a stream returned instead of storing a message.
type AckError struct {
	Code, ErrCode int
	Description   string
}

func (e *AckError) Error() string {
	return fmt.Sprintf("store message: %s (%d/%d)", e.Description, e.Code, e.ErrCode)
}

// ForeignAckError means that another stream than the configured one stored the row.
type ForeignAckError struct{ Subject, Want, Got string }

func (e *ForeignAckError) Error() string {
	return fmt.Sprintf("store message: stream %q took subject %s, which belongs to %q", e.Got, e.Subject, e.Want)
}

// Hint returns what to change.
func (e *ForeignAckError) Hint() string {
	return "two streams must not share subjects, even in different JetStream domains: remove the subject from the other stream, or change outboxes[].subject"
}

// ForgedAckError means that one message got two different answers. A stream sends only one, so another client answers too.
type ForgedAckError struct{ Inbox string }

func (e *ForgedAckError) Error() string {
	return "store message: received two different acknowledgements for one message at " + e.Inbox + "*: another client publishes there, so acknowledgements cannot be trusted"
}

// Hint returns how to prevent forged answers.
func (e *ForgedAckError) Hint() string {
	return "allow only tidegate to publish and subscribe to its inbox (`tidegate init --nats` prints the permissions), then check the streams with `tidegate verify`"
}

// ConnectError means that no connection to NATS could be made.
type ConnectError struct {
	// Servers names the servers, without credentials.
	Servers string
	Fix     string
	Err     error
}

func (e *ConnectError) Error() string {
	return fmt.Sprintf("connect to NATS at %s: %s", e.Servers, e.Err)
}
func (e *ConnectError) Unwrap() error { return e.Err }

// Hint returns what to check.
func (e *ConnectError) Hint() string { return e.Fix }

// StreamError means that a stream cannot be used as it is.
type StreamError struct {
	Stream, Reason, Fix string
	Err                 error
	// LacksSubject is set if the stream lacks a subject, and the bridge may not add it.
	LacksSubject bool
}

func (e *StreamError) Error() string {
	return fmt.Sprintf("prepare stream %s: %s", e.Stream, e.Reason)
}
func (e *StreamError) Unwrap() error { return e.Err }

// Hint returns how to make the stream usable.
func (e *StreamError) Hint() string { return e.Fix }

// RefusedError means that the server refuses an operation, or refuses to let the client reconnect.
type RefusedError struct {
	// Doing says what was refused, such as "use NATS".
	Doing string
	Fix   string
	Err   error
}

func (e *RefusedError) Error() string { return e.Doing + ": " + e.Err.Error() }
func (e *RefusedError) Unwrap() error { return e.Err }

// Hint returns what to change, so that the server allows it.
func (e *RefusedError) Hint() string { return e.Fix }
