package outboxsql

import (
	"errors"

	"github.com/tidegate-cdc/tidegate/event"
)

// KeyError means that the table has the columns of its events, but does not fit another key of its outbox, such as order_by. No
// statement can be built for the table. A slot needs none to publish new rows.
type KeyError struct {
	*event.SchemaError
	// Key is the name below outboxes[].
	Key string
}

// Unwrap returns the *event.SchemaError.
func (e *KeyError) Unwrap() error { return e.SchemaError }

// Hint returns how to fix it.
func (e *KeyError) Hint() string {
	if e.Key == "order_by" {
		return "remove " + e.Column + " from outboxes[].order_by, or add the column again and keep your ORM's migrations from dropping it. " +
			"If no column is left in order_by, name the one with the creation time. " +
			"Then run tidegate doctor, which checks the order, and restart the bridge"
	}
	return "correct outboxes[]." + e.Key + " or the table, and restart the bridge"
}

// ofKey turns an *event.SchemaError into a *KeyError, and returns other errors as they are.
func ofKey(key string, err error) error {
	if wrong, unfit := errors.AsType[*event.SchemaError](err); unfit {
		return &KeyError{SchemaError: wrong, Key: key}
	}
	return err
}
