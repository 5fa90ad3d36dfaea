package lookup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

const (
	// replayTimeout is how long a batch waits for a standby: for the connection, and until the batch's last commit is
	// replayed.
	replayTimeout = time.Second
	// replicaPause is how long a server is not asked after it could not answer.
	replicaPause = 5 * time.Second
)

var (
	errBehind          = errors.New("the standby is behind")
	errUnrelatedServer = errors.New("the server is neither the primary nor a standby")
)

// replica is the server that is asked before the primary: a standby, or the primary through another address. The primary
// answers what the replica cannot answer in time, and what a standby reports as missing or older than the event.
type replica struct {
	*Lookup
	timeout     time.Duration
	pause       time.Duration
	lastFailure string    // why it recently could not answer, so that rows do not wait for it; "": it answers
	retryAt     time.Time // when it is asked next
	asked       []*Row
	forPrimary  []*Row
}

// answer fills rows, and returns those that the primary has to fill. After any error those are all rows, even if some were filled, and the
// replica is not asked for r.pause. The result is valid until the next call.
func (r *replica) answer(ctx context.Context, primary *Lookup, rows []*Row, room int) []*Row {
	if time.Now().Before(r.retryAt) {
		return rows
	}
	err := r.awaitReplay(ctx, primary, rows)
	if err == nil {
		err = r.fill(ctx, rows, room)
	}
	switch {
	case ctx.Err() != nil:
		return rows
	case err != nil:
		r.disconnect()
		r.retryAt = time.Now().Add(r.pause)
		if r.lastFailure == "" {
			r.log.Warn("cannot use postgres.lookup_url; looking up geometries on the primary", "cause", brief(err))
		}
		r.lastFailure = brief(err)
		return rows
	case r.lastFailure != "":
		r.lastFailure = ""
		r.log.Info("using postgres.lookup_url again")
	}
	return r.forPrimary
}

// awaitReplay makes sure that the server has replayed the commits of all rows before it is asked about them. This takes a statement of
// its own: the replay position that a statement reads may be later than its own snapshot. It returns errBehind after r.timeout. A replica
// that has failed last time is asked only once, so that rows do not wait for it again.
func (r *replica) awaitReplay(ctx context.Context, primary *Lookup, rows []*Row) error {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	if r.session == nil {
		if err := r.reconnect(ctx, primary); err != nil {
			return err
		}
	}
	if !r.session.standby {
		return nil
	}

	var last decoder.LSN
	for _, row := range rows {
		last = max(last, row.Commit)
	}

	for poll, behind := newBackoff(time.Millisecond), false; ; behind = true {
		// The function returns the end of the last replayed record. If that is beyond the start of the commit record, the commit
		// is replayed. A server that was promoted since is no longer in recovery, and has its own history. It counts as behind,
		// and reconnect checks it anew.
		const query = "SELECT (pg_catalog.pg_is_in_recovery() AND pg_catalog.pg_last_wal_replay_lsn() > $1::pg_catalog.pg_lsn)::text"
		replayed, err := r.session.queryText(ctx, query, last.String())
		switch {
		case err != nil && behind && ctx.Err() != nil: // the time may also run out during a query
			return errBehind
		case err != nil:
			return err
		case replayed == "true":
			return nil
		case r.lastFailure != "" || poll.wait(ctx) != nil:
			return errBehind
		}
	}
}

// reconnect opens a connection. A standby that was promoted while its primary goes on has a history of its own, and is not used. So a
// server that is no standby must be the primary itself, which equal start times show. That may connect primary too. After an error the
// caller disconnects r.
func (r *replica) reconnect(ctx context.Context, primary *Lookup) error {
	s, err := r.connect(ctx)
	if err != nil {
		return err
	}
	r.session = s
	if s.standby {
		return nil
	}
	if primary.session == nil {
		if primary.session, err = primary.connect(ctx); err != nil {
			return err
		}
	}
	const startTimeSQL = "SELECT pg_catalog.pg_postmaster_start_time()::text"
	here, err := s.queryText(ctx, startTimeSQL)
	if err != nil {
		return err
	}
	there, err := primary.session.queryText(ctx, startTimeSQL)
	if err == nil && here != there {
		err = errUnrelatedServer
	}
	return err
}

// fill asks the server. Rows that were read from their table have no commit LSN. They are not sent to a standby, which may not
// have the commit yet. Those rows go to r.forPrimary, and so do the rows that a standby reports as missing or stale.
// They keep their order.
func (r *replica) fill(ctx context.Context, rows []*Row, room int) error {
	isStandby := r.session.standby
	needsPrimary := func(row *Row) bool { return isStandby && row.Commit == 0 && !row.Given }
	r.asked = slices.DeleteFunc(append(r.asked[:0], rows...), needsPrimary)
	r.forPrimary = r.forPrimary[:0]
	if err := r.fillWithRetries(ctx, r.asked, room); err != nil || !isStandby {
		return err
	}

	for _, row := range rows {
		if needsPrimary(row) || !row.postponed && row.mayBeBehind() {
			r.forPrimary = append(r.forPrimary, row)
		}
	}
	return nil
}

// mayBeBehind reports whether the primary may have a better answer for a filled row.
func (r *Row) mayBeBehind() bool {
	status := r.Feature.Status
	return status == geometry.StatusMissing || status == geometry.StatusStale || r.PropertiesStatus() == geometry.StatusStale
}
