package login

import (
	"errors"

	"github.com/nats-io/nats.go"
)

// IsNATSRefusal reports whether another password, key or certificate may let a connection to NATS succeed.
func IsNATSRefusal(err error) bool {
	return errors.Is(err, nats.ErrAuthorization) || errors.Is(err, nats.ErrAuthExpired) || errors.Is(err, nats.ErrAuthRevoked) ||
		errors.Is(err, nats.ErrAccountAuthExpired) || isTLSRefusal(err)
}
