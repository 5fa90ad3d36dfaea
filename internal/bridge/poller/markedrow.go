package poller

import (
	"context"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// markedRow is one of the last marked rows of an outbox: see searchRollback. Its times are those of PostgreSQL.
type markedRow struct {
	outboxsql.MarkedRow
	table string
	// zoneless means that the time zone of Ready is only assumed.
	zoneless bool
	// readAt is when the row was read.
	readAt time.Time
}

// knownUntil says up to when the records in NATS account for marked rows.
type knownUntil struct {
	at time.Time
	// decided means that an operator has left earlier rows without a message, as by accepting a loss.
	decided bool
}

func (k knownUntil) with(at time.Time, decided bool) knownUntil {
	if at.After(k.at) {
		k.at = at
	}
	k.decided = k.decided || decided
	return k
}

// isMarkedAfter reports whether the records in NATS are too old to account for the row. If the mark has no time, only proof counts after
// an operator's decision, because the same rows would otherwise open a gap at every start.
func (r markedRow) isMarkedAfter(known knownUntil) bool {
	switch {
	case !r.Marked.IsZero():
		return r.Marked.After(known.at)
	case known.decided:
		return r.isStoredAfter(known.at)
	}
	return r.Ready.IsZero() || r.Ready.After(known.at)
}

// isStoredAfter reports whether the row's times prove that it was not published up to a moment. A row is published after it is ready, and
// before it is marked. But the application may date it ahead, and a mark follows a date that is up to a minute ahead.
func (r markedRow) isStoredAfter(moment time.Time) bool {
	const rounding, clockSlack, zoneSlack = time.Second, time.Minute + time.Second, 15 * time.Hour
	switch {
	case r.Marked.IsZero() && r.zoneless:
		return r.Ready.After(moment.Add(zoneSlack)) && r.Ready.Before(r.readAt.Add(zoneSlack))
	case r.Marked.IsZero():
		return r.Ready.After(moment.Add(clockSlack)) && r.Ready.Before(r.readAt.Add(clockSlack))
	case r.Ready.IsZero() || r.Marked.Sub(r.Ready) <= time.Millisecond:
		return r.Marked.After(moment.Add(clockSlack))
	}
	return r.Ready.After(moment.Add(rounding))
}

// completeAfter returns a time after which a stream has every message that it has stored. all means that it has never removed one.
// Limits remove the oldest messages. Consumers and limits by subject can remove any, so then only the stream's end is certain.
func completeAfter(state publish.State) (at time.Time, all bool) {
	switch {
	case state.Messages == state.Last:
		return time.Time{}, true
	case state.Messages > 0 && state.Messages == state.Last-state.First+1:
		return state.FirstAt, false
	}
	return state.LastAt, false
}

// absentFrom returns those of the rows that have no message in a stream, although nothing can have removed it. It reads the stream's last
// thousand sequences, and the last 100,000 if those are not enough. The rows must have been marked before the call.
func (s *rollbackSearch) absentFrom(ctx context.Context, stream *publish.Stream, rows []markedRow) (_ []markedRow, state publish.State, err error) {
	keepStoredAfter := func(inNATS time.Time) {
		isKnown := inNATS.Unix() > 0
		rows = slices.DeleteFunc(rows, func(r markedRow) bool {
			hasTime := !r.Marked.IsZero() // the time of the row alone is the application's, which may have dated it ahead
			return !isKnown || !hasTime || !r.isStoredAfter(inNATS.Add(s.natsToPostgres))
		})
	}
	dropRemovable := func() error {
		if state, err = stream.Info(ctx); err != nil {
			return err
		}
		if at, all := completeAfter(state); !all {
			keepStoredAfter(at)
		}
		return nil
	}
	if err := dropRemovable(); err != nil {
		return nil, state, err
	}

	end, unread := state.Last, state.Last
	var oldestRead time.Time
	for _, depth := range []uint64{1000, 100_000} {
		after := end - min(end, depth)
		if len(rows) == 0 || after == unread {
			break
		}
		stored := map[[2]string]bool{}
		for m, err := range stream.Read(ctx, after, unread) {
			if err != nil {
				return nil, state, err
			}
			if oldestRead.IsZero() || m.At.Before(oldestRead) {
				oldestRead = m.At
			}
			if id, ofRow := missing.RowID(m, s.res.Config.Source.Name); ofRow {
				stored[[2]string{id.Table, event.KeyID(id.Key)}] = true // the time in a key may have changed since
			}
		}
		rows = slices.DeleteFunc(rows, func(r markedRow) bool { return stored[[2]string{r.table, event.KeyID(r.Key)}] })
		unread = after
	}
	if state.Messages > 0 && unread >= state.First {
		keepStoredAfter(oldestRead)
	}
	if len(rows) > 0 {
		err = dropRemovable() // the stream may have removed a message while it was read
	}
	return rows, state, err
}
