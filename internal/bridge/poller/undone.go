package poller

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
)

// undoneRecord describes the events of an outbox whose transactions PostgreSQL has lost: see undoneSearch. It is part of the mapping record,
// which every instance reads all the time. So all report them, also after a restart, until an operator has accepted the loss.
type undoneRecord struct {
	// Events is their number, as far as they were read. It is 0 once they are accepted.
	Events int `json:"events,omitempty"`
	// They were stored after Since, and up to Until, by the clock of NATS. Until stays, so that no later search reports them again.
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until"`
}

// describe says what was found about an outbox. It returns "" if there is nothing to report.
func (u undoneRecord) describe(o *source.Outbox) string {
	if u.Events == 0 {
		return ""
	}
	return "since a failover or a restore, " + o.Table.Name + " lacks the rows of at least " + units.Count(u.Events, "event", "events") + " in stream " + o.StreamName
}

// showUndone reports the undone events of the outbox to health, or ends that report.
func (t *table) showUndone() {
	t.res.Health.Degrade(health.ProblemExtra+" events of "+t.Table.Name, t.seenUndone.describe(t.Outbox))
}

// eventRows looks for the rows of an outbox's events.
type eventRows struct {
	*source.Outbox
	src   *source.Source
	sql   *pgx.Conn
	table *outboxsql.Table
	as    missing.PublishedAs
}

// idsAtOnce is how many rows eventRows looks for with one statement.
const idsAtOnce = 1000

// isEvent reports whether a message is an event of the outbox whose row should exist. Retention may have deleted that of an old or a
// repeated one.
func (r *eventRows) isEvent(m *publish.Message) bool {
	id, ofRow := missing.RowMessageID(m, r.src.Config.Source.Name, r.Table.Name)
	keep := r.src.Config.Retention.Keep
	return ofRow && id.Run == "" && m.Header.Get(event.HeaderLate) == "" && (keep == 0 || time.Since(m.At) < keep)
}

// lookUp calls each for the events, in their order, until that returns false. It tells whether the event has a row, and whether that is marked.
func (r *eventRows) lookUp(ctx context.Context, events []*publish.Message, each func(m *publish.Message, exists, marked bool) bool) error {
	for some := range slices.Chunk(events, idsAtOnce) {
		ids := make([]string, len(some))
		for i, m := range some {
			ids[i] = event.KeyID(claimedKey(m))
		}
		rows, err := outboxsql.MarksOf(ctx, r.sql, r.table, ids)
		if err != nil {
			return err
		}
		for i, m := range some {
			exists, marked := false, false
			for _, row := range rows[ids[i]] {
				if r.as.MayHaveHad(row.Key, claimedKey(m)) {
					exists, marked = true, marked || row.Done
				}
			}
			if !each(m, exists, marked) {
				return nil
			}
		}
	}
	return nil
}

// list returns the events of a record that still have no row, oldest first.
func (r *eventRows) list(ctx context.Context, stream *publish.Stream, u undoneRecord) (all []*publish.Message, err error) {
	state, err := stream.Info(ctx)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	after, err := stream.LastBefore(ctx, u.Since, state.Last)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	var events []*publish.Message
	for m, err := range stream.Read(ctx, after, state.Last) {
		if err != nil {
			return nil, errorpolicy.FromNATS(err)
		}
		if m.At.After(u.Until) {
			break
		}
		if r.isEvent(m) && m.At.After(u.Since) {
			events = append(events, withOnlyID(m))
		}
	}
	err = r.lookUp(ctx, events, func(m *publish.Message, exists, _ bool) bool {
		if !exists {
			all = append(all, m)
		}
		return true
	})
	return all, err
}

// withOnlyID returns a message without its data and its other headers, which saves memory.
func withOnlyID(m *publish.Message) *publish.Message {
	m.Data, m.Header = nil, map[string][]string{event.HeaderMsgID: {m.MsgID()}}
	return m
}

// Undone describes the undone events that the bridge reports for an outbox.
type Undone struct {
	// What is the text of the report.
	What string
	// Events lists those that the stream still has.
	Events []history.Event

	key   kvrecord.Record[mappingRecord]
	until time.Time
}

// FindUndone returns what the bridge reports about undone events. It changes nothing.
func FindUndone(ctx context.Context, src *source.Source, conn *publish.Conn, sql *pgx.Conn) (all []Undone, err error) {
	for _, o := range src.Outboxes {
		key := mappingKeyOf(src, o)
		record, _, err := key.Read(ctx, conn)
		if kvrecord.UnlessDamaged(err) != nil {
			return nil, errorpolicy.FromNATS(err)
		}
		if record.Undone.Events == 0 {
			continue
		}
		events, err := listUndone(ctx, src, conn, sql, o, record.Undone)
		if err != nil {
			return nil, err
		}
		found := Undone{What: record.Undone.describe(o), key: key, until: record.Undone.Until}
		for _, m := range events {
			found.Events = append(found.Events, history.Event{Stream: o.StreamName, Seq: m.Seq, Subject: m.Subject, MsgID: m.MsgID()})
		}
		all = append(all, found)
	}
	return all, nil
}

// listUndone is eventRows.list for a command. It lists nothing if the table or the stream is gone.
func listUndone(ctx context.Context, src *source.Source, conn *publish.Conn, sql *pgx.Conn, o *source.Outbox, u undoneRecord) (_ []*publish.Message, err error) {
	rows := eventRows{Outbox: o, src: src, sql: sql}
	if rows.table, err = o.Fitting(ctx, sql); rows.table == nil {
		return nil, err
	}
	if rows.as, err = records.Of(src, conn).StoredIDs(ctx, o); err != nil {
		return nil, err
	}
	stream, err := conn.OpenStream(ctx, o.StreamName, nil)
	if errors.As(err, new(*publish.LostError)) {
		return nil, nil
	}
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	return rows.list(ctx, stream, u)
}

// Accept ends the report, unless a bridge has found further events since FindUndone.
func (u *Undone) Accept(ctx context.Context, conn *publish.Conn) error {
	return u.key.Change(ctx, slotlock.None, conn, func(r mappingRecord) mappingRecord {
		if r.Undone.Until.Equal(u.until) {
			r.Undone = undoneRecord{Until: u.until}
		}
		return r
	})
}
