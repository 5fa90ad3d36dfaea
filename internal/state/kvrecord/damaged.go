package kvrecord

import (
	"errors"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/publish"
)

// page explains who takes the step for a damaged record, and which steps have a cost.
const page = "docs/recovery.md#a-damaged-record"

// DamagedError means that a record cannot be decoded. Key, Holds and Table are those of its Record.
type DamagedError struct {
	Key, Holds, Table string
	Revision          uint64
	Hint              string
	Err               error
}

func (e *DamagedError) Error() string {
	return fmt.Sprintf("read key %s of KV bucket %s: %s is damaged: %s", e.Key, publish.ParkedBucket, e.Holds, e.Err)
}

func (e *DamagedError) Unwrap() error { return e.Err }

// Damaged returns an *exitcode.Error with a *DamagedError for an entry.
func (r Record[T]) Damaged(m *publish.Message, cause error) error {
	e := &DamagedError{Key: r.Key, Holds: r.Holds, Table: r.Table, Revision: m.Seq, Hint: r.Step + "; see " + page, Err: cause}
	return &exitcode.Error{Code: exitcode.NATS, Err: e, Hint: e.Hint}
}

// Damage returns the *DamagedError in err's chain, or nil.
func Damage(err error) *DamagedError {
	e, _ := errors.AsType[*DamagedError](err)
	return e
}

// StopsOneOutbox reports whether err is about a damaged record with a Table.
func StopsOneOutbox(err error) bool {
	e := Damage(err)
	return e != nil && e.Table != ""
}

// UnlessDamaged returns nil for a *DamagedError, and any other error as it is. It is for a caller that does not depend on the record.
func UnlessDamaged(err error) error {
	if Damage(err) == nil {
		return err
	}
	return nil
}

// DeleteCommand returns the command that deletes a key.
func DeleteCommand(key string) string { return "nats kv del " + publish.ParkedBucket + " " + key }

// PutCommand returns the command that replaces the value of a key.
func PutCommand(key, value string) string {
	return "nats kv put " + publish.ParkedBucket + " " + key + " " + shquote.Quoted(value)
}
