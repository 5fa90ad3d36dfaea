// Package login gives each new connection the current credentials, and retries logins that fail while credentials change.
package login

import (
	"context"
	"errors"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// rotationGrace is how long the server and the source of a secret may disagree before a login fails. They never change at the same moment.
const rotationGrace = 3 * time.Second

// Retry calls try until it succeeds, fails with an error that is not a refusal, or has been refused for some seconds.
// It also stops when ctx ends. After a deadline, it returns the last refusal, and after a cancellation the error of that.
func Retry(ctx context.Context, isRefusal func(error) bool, try func() error) error {
	err := try()
	end := time.Now().Add(rotationGrace)
	backoff := retry.Backoff{First: 100 * time.Millisecond, Max: rotationGrace}
	for delay := backoff.First; err != nil && isRefusal(err) && time.Now().Before(end); delay = backoff.Next(delay) {
		next := retry.Sleep(ctx, delay)
		if next == nil {
			next = try()
		}
		if next != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			break // the refusal says more than the timeout
		}
		err = next
	}
	return err
}

// LapsedError means that a login that has worked in this process fails now. It counts as an outage: it is a net.Error, and does not
// wrap its cause, which would count as permanent.
type LapsedError struct {
	cause  string
	secret bool // see NeedsSecret
}

func (e *LapsedError) Error() string {
	if !e.secret {
		return "the login to PostgreSQL no longer works: " + e.cause
	}
	return "the login to PostgreSQL no longer works; renew the password or certificate: " + e.cause
}

// Timeout implements net.Error.
func (*LapsedError) Timeout() bool { return false }

// Temporary implements net.Error.
func (*LapsedError) Temporary() bool { return true }

// IsLapsed reports whether err's chain has a *LapsedError.
func IsLapsed(err error) bool {
	var lapsed *LapsedError
	return errors.As(err, &lapsed)
}
