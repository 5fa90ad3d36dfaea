package poller

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// NATS can go back to an earlier state while no poller runs, by a restore or a power failure. The stream records then go back with the
// streams, and agree with them. Only the tables show the loss: their last marked rows have no message. So each session looks for those.

const (
	// lastMarks is how many rows of each outbox are looked for.
	lastMarks = 10
	// rollbackHeadStart is how long a session waits for the search at most. It usually takes milliseconds. The wait lets it open its gap
	// before new marks hide the loss from the next start.
	rollbackHeadStart = time.Second
	// rollbackLimit is how long the search may go on beside the workers.
	rollbackLimit = time.Minute
	// aloneLimit is how long the workers wait for an undoneSearch that cannot run beside them: see Starter.searchWasCut.
	aloneLimit = 10 * time.Second
)

// searchRollback opens a gap if NATS has gone back, and makes the undoneSearch if PostgreSQL may have. It waits for rollbackHeadStart, and the
// searches then go on until stop is called. Streams.Load must have been called, and no worker may be running.
func (s *Starter) searchRollback(ctx context.Context, lock *slotlock.Lock, found survey) (stop func()) {
	// A first start reads other traces, and a command compares by itself.
	needless := found.neverPolled || s.res.ForCommand || len(s.res.Source.Kept()) == 0
	if needless || s.searchWasCut {
		s.searchWasCut = false
		s.undone.run(ctx, s.res, lock, aloneLimit)
		return func() {}
	}
	search := rollbackSearch{res: s.res, store: s.res.Records().Under(lock), streams: s.streams.forSearch()}

	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		limited, end := context.WithTimeout(ctx, rollbackLimit)
		defer end()
		if err := search.run(limited, found.readable(s.res.Source.Kept())); err != nil && ctx.Err() == nil {
			search.warn(err)
		}
		s.undone.run(ctx, s.res, lock, rollbackLimit)
	}()
	select {
	case <-done:
	case <-time.After(rollbackHeadStart):
	}
	return func() {
		select {
		case <-done:
		default:
			s.searchWasCut = true
		}
		cancel()
		<-done
	}
}

// forSearch returns a copy of the stream records for a rollbackSearch. No worker may be running.
func (s *Streams) forSearch() map[string]*markedStream {
	all := map[string]*markedStream{}
	for name, w := range s.byName {
		all[name] = &markedStream{records: []streamRecord{w.own, w.stored}}
	}
	return all
}

// rollbackSearch is one search for marked rows that the streams lack. It has a goroutine and a connection of its own, and borrows res.
type rollbackSearch struct {
	res     *instance.Resources
	store   records.Writer
	streams map[string]*markedStream
	// natsToPostgres is what has to be added to a time of NATS to get that of PostgreSQL. It errs towards later times, which excuse more rows.
	natsToPostgres time.Duration
	// hereToPostgres is the same for a time of this machine.
	hereToPostgres time.Duration
}

// markedStream holds the rows that are looked for in one stream.
type markedStream struct {
	// records holds the stream record of this process, and that of the bucket.
	records []streamRecord
	known   knownUntil
	rows    []markedRow
}

func (s *rollbackSearch) warn(err error) {
	s.res.Log.Warn("cannot check that the last marked rows are stored", "error", err, "hint", "if NATS was restored, run tidegate recover")
}

// run looks for the last marked rows of the outboxes, and opens a gap for the streams that lack one.
func (s *rollbackSearch) run(ctx context.Context, outboxes []*source.Outbox) error {
	// The records come first, because the workers will write them again.
	closed, err := s.store.ClosedGap(ctx)
	if closed == nil { // an open gap has been reported, and a recovery compares all rows
		return kvrecord.UnlessDamaged(err)
	}
	if err := s.readKnown(ctx); err != nil {
		return err
	}
	if err := s.readRows(ctx, outboxes); err != nil {
		return err
	}

	gap := &missing.Gap{Why: missing.LastMarksWithoutMessages, Losses: map[string]missing.Loss{}}
	for name, marked := range s.streams {
		loss, err := s.lossIn(ctx, name, marked)
		if err != nil {
			return err
		}
		if loss != (missing.Loss{}) {
			gap.Losses[name] = loss
		}
	}
	if len(gap.Losses) == 0 {
		return nil
	}
	if err := s.store.OpenGapOver(ctx, closed, gap); err != nil {
		return err
	}
	return s.res.ShowGap(ctx, slotlock.None)
}

// readKnown reads for each stream when NATS has last recorded something that can explain a mark without a message. That is an
// acknowledgement or an accepted loss, a dismissal, the first start, or the removal of a discarded row. The times are those of NATS.
func (s *rollbackSearch) readKnown(ctx context.Context) error {
	name := s.res.Config.Source.Name
	var ofSource knownUntil
	for _, key := range []string{parking.PolledKey(name), parking.SettledKey(name), parking.GapKey(name)} {
		entry, err := kvrecord.Get(ctx, s.res.Conn, key)
		if err != nil {
			return err
		}
		if entry != nil {
			ofSource = ofSource.with(entry.At, key == parking.GapKey(name))
		}
	}
	for stream, marked := range s.streams {
		entry, err := kvrecord.Get(ctx, s.res.Conn, parking.StreamRecordKey(name, stream))
		if err != nil {
			return err
		}
		marked.known = ofSource
		if entry != nil {
			marked.known = ofSource.with(entry.At, !marked.records[0].AcceptedAt.IsZero())
		}
	}
	return nil
}

// readRows gives each stream the rows that were marked after all that NATS knows. An outbox that cannot be read is left out.
func (s *rollbackSearch) readRows(ctx context.Context, outboxes []*source.Outbox) error {
	sql, err := s.res.Source.ConnectSQL(ctx, "takeover")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	nextXID, err := s.readClocks(ctx, sql)
	if err != nil {
		return err
	}
	described, err := s.res.Source.Describe(ctx, sql)
	if err != nil {
		return err
	}
	ids, err := s.store.ReadIDs(ctx)
	if err != nil {
		return err
	}

	for _, o := range outboxes {
		t := described.Fitting(o)
		if t == nil || !t.Has(t.MarkColumn()) || hasMoved(ids, o) {
			continue
		}
		switch err := s.readRowsOf(ctx, sql, o, t, ids.ByTable[t.Name].Moved, nextXID); {
		case err == nil:
		case ctx.Err() != nil || sql.IsClosed():
			return err
		case kvrecord.Damage(err) == nil && !pgerr.Is(err, pgerr.InsufficientPrivilege): // the session reports those two
			s.warn(fmt.Errorf("read table %s: %w", t.Name, err))
		}
	}
	return nil
}

// hasMoved reports whether an outbox may have been published to another stream, or under another name. One that only lacks its id record has
// not: it looks new, but NATS may have gone back to before that was written. If another relay has marked its rows, its takeover says so.
func hasMoved(ids records.IDs, o *source.Outbox) bool {
	as, damaged := ids.Of(o.Table.Name)
	if as.Table != "" {
		return as.Stream != o.StreamName
	}
	return as.RecordDeleted || damaged != nil
}

// readClocks sets natsToPostgres and hereToPostgres, and returns the next transaction id.
func (s *rollbackSearch) readClocks(ctx context.Context, sql *pgx.Conn) (nextXID uint64, err error) {
	bucket, err := s.res.Conn.JetStream().Stream(ctx, publish.ParkedStream)
	if err != nil {
		return 0, err
	}
	var now time.Time
	err = sql.QueryRow(ctx, "SELECT clock_timestamp(), "+outboxsql.NextXID).Scan(&now, &nextXID)
	s.hereToPostgres = time.Until(now)
	if inNATS := bucket.CachedInfo().TimeStamp; !inNATS.IsZero() {
		s.natsToPostgres = now.Sub(inNATS)
	}
	return nextXID, err
}

// readRowsOf is readRows for one outbox. moved is when that got its stream or its message ids, or zero.
func (s *rollbackSearch) readRowsOf(ctx context.Context, sql *pgx.Conn, o *source.Outbox, t *outboxsql.Table, moved time.Time, nextXID uint64) error {
	record := mappingKeyOf(s.res.Source, o)
	entry, err := kvrecord.Get(ctx, s.res.Conn, record.Key)
	if err != nil {
		return err
	}
	marked := s.streams[o.StreamName]
	known := marked.known
	if entry == nil { // an added outbox may still lack its grants, which the session reports
		if may, err := outboxsql.MayRead(ctx, sql, t.Name); err != nil || !may {
			return err
		}
	} else {
		mapping, _, err := record.Decode(entry)
		if err != nil || outboxsql.MarkOf(mapping.Mapping).Column != t.MarkColumn() { // the source has never set this mark
			return err
		}
		known = known.with(entry.At, false)
	}
	takeover, err := s.store.Takeover(ctx, o)
	if err != nil {
		return err
	}

	var last []outboxsql.MarkedRow
	err = outboxsql.Reading(ctx, sql, func(tx pgx.Tx) (err error) {
		last, err = outboxsql.LastMarked(ctx, tx, t, takeover, nextXID, lastMarks)
		return err
	}, "lock_timeout = 1s", "statement_timeout = 10s", "jit = off", "enable_seqscan = off", "enable_bitmapscan = off")

	known.at = known.at.Add(s.natsToPostgres)
	known = known.with(moved, !moved.IsZero())
	for _, r := range last {
		if row := (markedRow{r, t.Name, t.Times().CreatedWithoutZone(), time.Now().Add(s.hereToPostgres)}); row.isMarkedAfter(known) {
			marked.rows = append(marked.rows, row)
		}
	}
	return err
}

// lossIn returns what a stream has lost according to the marks, or zero.
func (s *rollbackSearch) lossIn(ctx context.Context, name string, marked *markedStream) (none missing.Loss, err error) {
	if len(marked.rows) == 0 {
		return none, nil
	}
	stream, err := s.res.Conn.OpenStream(ctx, name, nil)
	if err != nil {
		return none, err
	}
	absent, state, err := s.absentFrom(ctx, stream, marked.rows)
	if err != nil || len(absent) == 0 {
		return none, err
	}
	isDiscarded, err := s.store.DiscardedRows(ctx)
	if err != nil || !slices.ContainsFunc(absent, func(r markedRow) bool { return !isDiscarded(r.table, r.Key) }) {
		return none, err
	}
	for _, record := range marked.records {
		if err := record.verify(ctx, stream, fully); publish.IsLoss(err) { // the session ends with this loss, and knows more about it
			return none, nil
		} else if err != nil {
			return none, err
		}
	}
	return missing.Loss{Since: marked.known.at.Add(s.natsToPostgres), Whole: state.First <= 1}, nil
}
