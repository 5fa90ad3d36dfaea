package outboxsql

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

// MarkedRow is a row that is marked as published.
type MarkedRow struct {
	// Key is the result of event.AppendKey.
	Key string
	// Ready is when the row was created or became due, and Marked is when it was marked. Each is zero if no column shows it.
	Ready, Marked time.Time
}

// LastMarked returns about the last rows that were marked by transactions below an id. It leaves out those of a takeover.
// Of a large table it reads the newest rows. It reads further only if none of those is marked, as behind a backlog.
func LastMarked(ctx context.Context, tx pgx.Tx, t *Table, k Takeover, belowXID uint64, most int) (rows []MarkedRow, err error) {
	earlier := fmt.Sprintf("age(t.xmin) > age('%d'::xid)", uint32(belowXID))
	marked := And(t.Done(), earlier, "("+k.Condition(t)+") IS NOT TRUE")
	columns := t.Key() + ", " + epochOf(t.Times().readyAtOrNull()) + ", " + epochOf(t.markedAt())
	read := func(within, order string) error {
		sql := fmt.Sprint("SELECT ", columns, t.From(), " WHERE ", And(within, marked), " ORDER BY ", order, " LIMIT ", most)
		return Rows(ctx, tx, sql, nil, func(row decoder.Tuple) error {
			key := t.Binding.AppendKey(nil, row[0].Data, row[1].Data)
			rows = append(rows, MarkedRow{string(key), timeOfEpoch(row[2].Data), timeOfEpoch(row[3].Data)})
			return nil
		})
	}

	activity, err := ReadActivity(ctx, tx, t.Name)
	if err != nil {
		return nil, err
	}
	lastMarkFirst := "coalesce(" + t.markedAt() + ", " + t.Times().readyAtOrNull() + ") DESC NULLS LAST, " + t.order.lastFirst()
	if activity.Bytes <= SmallTable {
		err = read("true", lastMarkFirst)
		return rows, err
	}
	newest, err := NewestRows(ctx, tx, t)
	if err == nil {
		err = read(newest, lastMarkFirst)
	}
	if err == nil && len(rows) == 0 {
		err = read("true", t.order.lastFirst())
	}
	return rows, err
}

// RowMark tells whether the row with a key is marked as published.
type RowMark struct {
	Key  string
	Done bool
}

// MarksOf returns the rows that have one of some ids, by id. It waits a second for a lock, and reads for ten at most.
func MarksOf(ctx context.Context, conn *pgx.Conn, t *Table, ids []string) (map[string][]RowMark, error) {
	all := map[string][]RowMark{}
	sql := "SELECT " + t.Key() + ", (" + t.Done() + ") IS TRUE" + t.From() + " WHERE " + t.IDIn(ids)
	err := Reading(ctx, conn, func(tx pgx.Tx) error {
		return Rows(ctx, tx, sql, nil, func(row decoder.Tuple) error {
			key := string(t.Binding.AppendKey(nil, row[0].Data, row[1].Data))
			id := event.KeyID(key)
			all[id] = append(all[id], RowMark{key, string(row[2].Data) == "t"})
			return nil
		})
	}, "lock_timeout = 1s", "statement_timeout = 10s", "jit = off")
	return all, err
}

const noTime = "NULL::timestamptz"

func (t Times) readyAtOrNull() string {
	if t.created == "" {
		return noTime
	}
	return t.ReadyAt()
}

// markedAt returns the time that Finish writes, as a timestamptz. It is NULL if Finish writes none.
func (t *Table) markedAt() string {
	for _, name := range []string{t.MarkColumn(), t.Published.At} {
		switch {
		case name == "":
		case t.TypeOf(name) == pgtype.TimestamptzOID:
			return Column(name)
		case t.TypeOf(name) == pgtype.TimestampOID:
			return "(" + Column(name) + t.inZone() + ")"
		case t.inMillis():
			return millisAsTime(Column(name))
		}
	}
	return noTime
}

func epochOf(at string) string { return "extract(epoch FROM " + at + ")" }

// timeOfEpoch reads the result of epochOf. It returns zero for NULL, and for infinity and other times that no clock has written.
func timeOfEpoch(text []byte) time.Time {
	const year3000 = 32503680000
	seconds, err := strconv.ParseFloat(string(text), 64)
	if err != nil || seconds <= 0 || seconds > year3000 {
		return time.Time{}
	}
	return time.UnixMicro(int64(seconds * 1e6))
}
