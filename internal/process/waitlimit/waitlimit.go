// Package waitlimit says how long a command that only looks may wait for a server. The limits travel in the context, so they reach every
// connection that the command opens. They limit waits without progress, and not the duration of the work.
package waitlimit

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// Limits holds the longest waits.
type Limits struct {
	// Lock limits each wait for a lock in PostgreSQL.
	Lock time.Duration
	// Answer limits the time for which a server may be silent, after it has answered before.
	Answer time.Duration
}

// Brief returns the limits of a command that shows what it can, and names what it could not read.
func Brief() Limits { return Limits{Lock: 2 * time.Second, Answer: 10 * time.Second} }

// Long returns the limits of a command that has to begin again if a wait ends it.
func Long() Limits { return Limits{Lock: 10 * time.Second, Answer: 20 * time.Second} }

type key struct{}

// With returns a context that carries the limits.
func (l Limits) With(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, l) }

// Of returns the limits of a context. If it has none, limited is false.
func Of(ctx context.Context) (l Limits, limited bool) {
	l, limited = ctx.Value(key{}).(Limits)
	return l, limited
}

// OrLong returns the limits of a context, or Long if it has none. It is for a command that changes things, and has other work than what it waits for.
func OrLong(ctx context.Context) Limits {
	if l, limited := Of(ctx); limited {
		return l
	}
	return Long()
}

// Watch applies the limit for answers to the one connection that will be opened with config. It reports false, and does nothing, if ctx has
// no limits, or for a replication connection. Call it after all other changes of config.
func Watch(ctx context.Context, config *pgconn.Config) bool {
	l, limited := Of(ctx)
	if !limited || config.RuntimeParams["replication"] != "" {
		return false
	}
	Count(ctx, pgsession.Silence{After: l.Answer, ProbeTimeout: l.Answer, Impatient: true}.Watch(config))
	return true
}
