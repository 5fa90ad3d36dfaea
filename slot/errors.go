package slot

import (
	"errors"
	"fmt"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/invalidation"
)

// ErrSilent ends a stream whose server neither sends anything nor answers, as on a half-open connection. It is transient.
var ErrSilent = errors.New("read replication stream: the server does not answer")

// ErrNotHeld is wrapped by a *RefusedError if SQL does not show the slot as held by the walsender that
// has just acquired it. Either SQL reaches another server, or the walsender was ended in between.
var ErrNotHeld = errors.New("the walsender does not hold the slot")

// ErrChangesAbsent ends a stream that has reached an LSN at which the publication Config.Changes did not exist, or sent other columns
// of a table than another of the slot's publications.
var ErrChangesAbsent = errors.New("the tables' publication cannot be read at the slot's position in the WAL")

// ErrFeaturesAbsent ends a stream that has reached an LSN at which the publication Config.Features did not
// exist: it was created later, or dropped for a time. Without Config.Features, the slot can pass that LSN.
var ErrFeaturesAbsent = errors.New("the feature publication does not exist at the slot's position in the WAL")

// RefusedError means that PostgreSQL, or a check of this package, does not allow the configuration.
type RefusedError struct {
	// Check names what was checked, such as "wal_level".
	Check string
	// Seen says what was found.
	Seen string
	// Fix is the command or setting that fixes it.
	Fix string
	// Err is the server's error, if there is one.
	Err error
	// Table names the outbox or feature table that is refused, if it is one.
	Table string
	// FixIsSQL is set if Fix is nothing but statements, and perhaps a comment after them.
	FixIsSQL bool
	// OtherDatabase is set if the slot belongs to another database of the server.
	OtherDatabase bool
	// NoReplicaIdentity is set if UPDATE and DELETE of Table would fail in a publication.
	NoReplicaIdentity bool
	// SnapshotTooLarge is set if the snapshot of a new slot cannot be exported. Another attempt may succeed.
	SnapshotTooLarge bool
}

func (e *RefusedError) Error() string { return fmt.Sprintf("check %s: %s", e.Check, e.Seen) }

// Unwrap returns the server's error.
func (e *RefusedError) Unwrap() error { return e.Err }

// Hint returns the fix.
func (e *RefusedError) Hint() string { return e.Fix }

// MissingSlotError means that the slot does not exist.
type MissingSlotError struct {
	Slot string
	Err  error
}

func (e *MissingSlotError) Error() string {
	return fmt.Sprintf("read slot %s: it does not exist", e.Slot)
}

// Unwrap returns the server's error.
func (e *MissingSlotError) Unwrap() error { return e.Err }

// Hint returns how to recover the events.
func (e *MissingSlotError) Hint() string {
	return incident.SlotMissing.Advice()
}

// LostError means that the server no longer has WAL that the slot needs. The gap begins at Confirmed.
type LostError struct {
	Slot string
	// Confirmed is 0 if it is unknown.
	Confirmed decoder.LSN
	// Reason is the slot's wal_status or invalidation_reason.
	Reason string
	Err    error
}

func (e *LostError) Error() string {
	return fmt.Sprintf("read slot %s: it is lost (%s), confirmed up to %s", e.Slot, e.Reason, e.Confirmed)
}

// Unwrap returns the server's error.
func (e *LostError) Unwrap() error { return e.Err }

// Hint returns how to remove the cause, and how to recover the events.
func (e *LostError) Hint() string {
	return incident.SlotLost.Advice() + ". So that it does not happen again, " + invalidation.Advice(e.Reason, e.Err)
}

// DriftError means that the publication or a table no longer yields every row that is configured.
type DriftError struct {
	// Object names what has changed, such as "publication tidegate".
	Object string
	Seen   string
	// Fix says how to repair it, usually in SQL.
	Fix string
	// Tables lists the tables whose rows may be missing. It is nil if they are unknown.
	Tables []string
	Err    error
	// Overwrites is set if Fix replaces settings of the publication on which another reader may rely.
	Overwrites bool
	// FixIsSQL is set if Fix is nothing but statements.
	FixIsSQL bool
	// Excepted is set if the EXCEPT clause of a publication of all tables leaves a table out.
	Excepted bool
}

func (e *DriftError) Error() string { return fmt.Sprintf("check %s: %s", e.Object, e.Seen) }

// Unwrap returns the server's error.
func (e *DriftError) Unwrap() error { return e.Err }

// Hint returns the SQL that fixes it.
func (e *DriftError) Hint() string {
	if e.Overwrites {
		return "if another program reads this publication, configure another one. Only if none does: " + e.Fix
	}
	return e.Fix
}

// ActiveError means that another session holds the slot. It is transient: WaitFree waits for the slot.
type ActiveError struct {
	Slot string
	// PID is 0 if the server did not name the session.
	PID int
	Err error
}

func (e *ActiveError) Error() string {
	return fmt.Sprintf("start slot %s: it is active for pid %d", e.Slot, e.PID)
}

// Unwrap returns the server's error.
func (e *ActiveError) Unwrap() error { return e.Err }
