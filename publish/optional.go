package publish

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// Requests that the user need not be allowed to make.
const (
	listConsumers  = "CONSUMER.LIST."
	deleteConsumer = "CONSUMER.DELETE."
	directGet      = "DIRECT.GET."
)

// How long a kind of request is avoided after it was denied, and after its answer was lost. A reload of the server may end a denial unnoticed.
const (
	avoidDenied = 10 * time.Minute
	avoidLost   = time.Minute
)

// optional returns a context that ends when the server denies a request to subject, because no answer follows then. subject is complete.
func (c *Conn) optional(ctx context.Context, subject string) (context.Context, context.CancelFunc) {
	ctx, deny := context.WithCancelCause(ctx)
	c.asking.Store(&deny, strconv.Quote(subject))
	return ctx, func() {
		c.asking.Delete(&deny)
		deny(nil)
	}
}

// optionalDenied reports whether err denies an optional request, and if so ends the request. It returns true also if the request has ended
// already, so that a late denial does not reach Hooks.Refused.
func (c *Conn) optionalDenied(err error) bool {
	names := func(subject string) bool { return strings.Contains(err.Error(), subject) }
	requests := []string{"." + listConsumers, "." + deleteConsumer, "." + directGet, strconv.Quote(InfoSubject)}
	if !errors.Is(err, nats.ErrPermissionViolation) || !slices.ContainsFunc(requests, names) {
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

// noteDenied has a request avoided for avoidDenied, or until the next login, which may have other permissions.
func (c *Conn) noteDenied(request string) { c.denied.Store(request, time.Now().Add(avoidDenied)) }

func (c *Conn) avoids(request string) bool {
	lists := func(requests *sync.Map) bool {
		value, _ := requests.Load(request)
		until, _ := value.(time.Time)
		return time.Now().Before(until)
	}
	return lists(&c.avoided) || lists(&c.denied)
}
