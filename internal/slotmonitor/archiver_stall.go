package slotmonitor

import (
	"context"
	"fmt"
	"regexp"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// PostgreSQL counts no failure if the archive command exits above 125, hangs or is empty. Such an archiver has stalled: more than
// archiverStallBytes wait for it, and it has archived nothing for archiverStallTime.
const (
	archiverStallBytes = 128 << 20
	archiverStallTime  = 30 * time.Second
)

// Archiving is the progress of a primary's archiver at one look.
type Archiving struct {
	// Archived is when the last file was archived, and Reset when the statistics began. Both may be zero.
	Archived, Reset time.Time
	// Segment is the size of a segment in bytes.
	Segment uint64
	// From is the LSN at which the first segment begins that is not archived, or 0 if that is unknown. One look knows it only
	// with pg_monitor.
	From decoder.LSN
	// Recorded is the LSN at which the segment ends that was last archived in this run of the server, or 0. No WAL before it waits. The WAL
	// after it need not wait either: WAL-G and WAL-E can archive later segments in the same call, which PostgreSQL does not record.
	Recorded decoder.LSN
	// Since is the time from which the archiver has had work and has finished none, as far as is known.
	Since time.Time
}

const archivingSQL = `
SELECT coalesce(last_archived_wal, ''), last_archived_time, stats_reset, pg_size_bytes(current_setting('wal_segment_size')),
       coalesce(has_function_privilege(to_regprocedure('pg_catalog.pg_ls_archive_statusdir()'), 'EXECUTE'), false)
  FROM pg_catalog.pg_stat_archiver`

// waitingSQL returns the number of segments that wait for the archiver, and since when the oldest does. It needs pg_monitor.
const waitingSQL = `SELECT count(*), min(modification) FROM pg_catalog.pg_ls_archive_statusdir() WHERE name ~ '^[0-9A-F]{24}[.]ready$'`

// segmentName does not match the file of a base backup, which is named after the segment in which the backup began.
var segmentName = regexp.MustCompile(`^[0-9A-F]{24}$`)

// readArchiving returns nil if the server does not show its archiver. v must have At, Started and WAL.
func readArchiving(ctx context.Context, conn *pgx.Conn, v *View) (*Archiving, error) {
	var (
		a               Archiving
		file            string
		archived, reset *time.Time
		mayList         bool
	)
	err := conn.QueryRow(ctx, archivingSQL).Scan(&file, &archived, &reset, &a.Segment, &mayList)
	if isRefusal(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the progress of the archiver: %w", err)
	}

	if archived != nil {
		a.Archived = *archived
	}
	if reset != nil {
		a.Reset = *reset
	}
	a.Since = retry.Later(retry.Later(a.Archived, a.Reset), v.Started)

	// Archiving may have been off since an earlier run of the server, so a segment of that run proves nothing.
	if segmentName.MatchString(file) && a.Archived.After(v.Started) {
		a.Recorded = decoder.LSN(Number(v.WAL)-bytesSince(file, a.Segment, v.WAL)) + decoder.LSN(a.Segment)
	}

	if mayList {
		err = a.listWaiting(ctx, conn, v.WAL)
	}
	return &a, err
}

// listWaiting sets From, and corrects Since, by the segments that PostgreSQL has marked for the archiver.
func (a *Archiving) listWaiting(ctx context.Context, conn *pgx.Conn, wal decoder.LSN) error {
	var (
		segments uint64
		oldest   *time.Time
	)
	err := conn.QueryRow(ctx, waitingSQL).Scan(&segments, &oldest)
	if isRefusal(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("list the segments that wait for the archiver: %w", err)
	}

	current := a.segmentOf(wal)
	a.From = current - min(current, decoder.LSN(segments*a.Segment))
	if oldest != nil {
		a.Since = retry.Later(a.Since, *oldest)
	}
	return nil
}

// segmentOf returns the LSN at which the segment of an LSN begins.
func (a *Archiving) segmentOf(lsn decoder.LSN) decoder.LSN { return lsn - lsn%decoder.LSN(a.Segment) }

// hasWork reports whether a complete segment waits. From must be known.
func (a *Archiving) hasWork(wal decoder.LSN) bool { return a.From < a.segmentOf(wal) }

// hasSameStatistics reports whether nothing was archived between two looks, and the statistics were not reset.
func (a *Archiving) hasSameStatistics(other *Archiving) bool {
	return a.Archived.Equal(other.Archived) && a.Reset.Equal(other.Reset)
}

// followArchiving returns the view's Archiving, completed by the result for the look before. Either may be nil.
// If the server does not show which segments wait, only those count that were completed between looks with the same statistics.
func followArchiving(before *Archiving, v *View) *Archiving {
	if v.Archiving == nil {
		return nil
	}
	a := *v.Archiving

	standsStill := before != nil && a.hasSameStatistics(before) && before.From <= v.WAL
	if standsStill {
		a.Since = retry.Later(a.Since, before.Since)
	}
	switch {
	case a.From != 0:
	case standsStill:
		a.From = before.From
	default:
		a.From = a.segmentOf(v.WAL)
	}

	if !a.hasWork(v.WAL) { // so the archiver gets its time for a burst that follows an idle hour
		a.Since = v.At
	}
	return &a
}

// stalled returns nil unless the archiver has stalled. a is a result of followArchiving. A walLimit above 0 can lower the threshold.
func (a *Archiving) stalled(v *View, walLimit int64) *Archiver {
	if a == nil || !a.hasWork(v.WAL) || v.At.Sub(a.Since) < archiverStallTime {
		return nil
	}

	retained := v.behind(a.From)
	exceedsLimit := walLimit > 0 && retained > Number(walLimit)
	if retained > archiverStallBytes || exceedsLimit {
		return &Archiver{Retained: retained}
	}
	return nil
}

// mayHideStall reports whether the archiver may have stalled, although the role cannot list the waiting segments to see that. a is the
// view's own Archiving, and may be nil.
func (a *Archiving) mayHideStall(v *View, walLimit int64) bool {
	switch {
	case a == nil || a.From != 0:
		return false
	case a.Recorded == 0:
		return v.At.Sub(a.Since) >= archiverStallTime
	}
	worst := *a
	worst.From = a.Recorded
	return worst.stalled(v, walLimit) != nil
}
