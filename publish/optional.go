package publish

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// Requests that the user need not be allowed to make.
const (
	listConsumers  = "CONSUMER.LIST."
	deleteConsumer = "CONSUMER.DELETE."
	directGet      = "DIRECT.GET."
)

// How long a kind of request is avoided after it was denied, and after its answer was lost.
const (
	avoidDenied = time.Hour
	avoidLost   = time.Minute
)

// optional returns a context that ends when the server denies a request to subject, because no answer follows then.
func (c *Conn) optional(ctx context.Context, subject string) (context.Context, context.CancelFunc) {
	ctx, deny := context.WithCancelCause(ctx)
	c.asking.Store(&deny, strconv.Quote(c.prefix+subject))
	return ctx, func() {
		c.asking.Delete(&deny)
		deny(nil)
	}
}

// optionalDenied reports whether err denies an optional request, and if so ends the request. It returns true also if the request has ended
// already, so that a late denial does not reach Hooks.Refused.
func (c *Conn) optionalDenied(err error) bool {
	names := func(subject string) bool { return strings.Contains(err.Error(), subject) }
	if !errors.Is(err, nats.ErrPermissionViolation) || !slices.ContainsFunc([]string{"." + listConsumers, "." + deleteConsumer, "." + directGet}, names) {
		return false
	}
	for key, value := range c.asking.Range {
		subject, _ := value.(string)
		if deny, ok := key.(*context.CancelCauseFunc); ok && names(subject) {
			(*deny)(err)
		}
	}
	return true
}

func (c *Conn) avoid(request string, d time.Duration) { c.avoided.Store(request, time.Now().Add(d)) }

func (c *Conn) avoids(request string) bool {
	value, _ := c.avoided.Load(request)
	until, _ := value.(time.Time)
	return time.Now().Before(until)
}
