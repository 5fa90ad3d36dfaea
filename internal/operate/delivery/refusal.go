package delivery

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/login"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	// lingerFor is how long an instance with a chat retries a refusal. If it ended at once, each restart would post, or none.
	lingerFor    = 15 * time.Minute
	refusalPause = 5 * time.Second
)

// supervise delivers until ctx ends, or until an error that it has told the chat of.
func (r *run) supervise(ctx context.Context, pool *pgxpool.Pool) error {
	attempt := func() error {
		return r.source.Config.Supervise(ctx, func(ctx context.Context) error { return r.deliver(ctx, pool) })
	}
	return r.retryRefusals(ctx, attempt, func() int { return missingGrants(ctx, pool) })
}

// retryRefusals repeats an attempt that is refused. While grants are missing, it waits for one, because each attempt would send events again.
func (r *run) retryRefusals(ctx context.Context, attempt func() error, missing func() int) error {
	m := r.monitoring
	var refusedSince time.Time
	for {
		began := time.Now()
		err := attempt()
		if ctx.Err() != nil {
			return nil //nolint:nilerr // a stop is no error
		}
		if r.NotifyURL == "" || !r.isRefusal(err) {
			r.postEnd(ctx, err)
			return err
		}

		if refusedSince.IsZero() || time.Since(began) > alert.CriticalAfter {
			refusedSince = time.Now()
			r.source.Log.Error("access is refused; retrying for 15 minutes", "error", err, "hint", exitcode.Hint(err))
		}
		m.health.Disprove()
		m.health.Report(health.ProblemSession, err.Error())

		for before, waits := missing(), true; waits; waits = before > 0 && missing() >= before {
			if retry.Sleep(ctx, refusalPause) != nil {
				return nil //nolint:nilerr // a stop is no error
			}
			if time.Since(refusedSince) >= lingerFor {
				m.alerter.PostLast(ctx, withoutServers())
				return err
			}
		}
	}
}

// postEnd posts an error that ends the process. A start that fails posts nothing, because a supervisor repeats it.
func (r *run) postEnd(ctx context.Context, err error) {
	if m := r.monitoring; err != nil && m.health.WasReady() {
		m.alerter.PostLast(ctx, alert.Finding{Level: alert.Critical, Title: "It has ended with an error", Next: "read the last line of its log, and start it again"})
	}
}

// isRefusal reports whether a privilege is missing, or a login is refused that has not worked. One that has may be renewed by a restart.
func (r *run) isRefusal(err error) bool {
	if pgerr.Is(err, pgerr.InsufficientPrivilege) || errors.Is(err, nats.ErrPermissionViolation) {
		return true
	}
	if err == nil || r.monitoring.health.WasReady() {
		return false
	}
	ofPostgres, ofNATS := r.source.Config.ConnectionFaults()
	return ofPostgres == login.Refused || ofNATS == login.Refused || login.IsRefusedByPostgres(err)
}

// missingGrants counts the privileges that the role lacks on the tables that every inbox needs. It returns 0 if it cannot tell.
func missingGrants(ctx context.Context, pool *pgxpool.Pool) (n int) {
	const query = `SELECT count(*) FROM pg_class, unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) AS privilege
		WHERE relnamespace = to_regnamespace('tidegate_inbox') AND relname IN ('reader', 'active', 'processed', 'parked')
		AND NOT has_table_privilege(oid, privilege)`
	ctx, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	_ = pool.QueryRow(ctx, query).Scan(&n) // The next attempt meets the error.
	return n
}
