package bucket

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// ReadBytes bounds what is read of parked or requested rows at once. The last row may exceed it.
const ReadBytes = 8 << 20

// RequestedRows is how many rows of a request are read and published at once, unless they exceed ReadBytes.
const RequestedRows = 2500

// ReadRequested reads rows from their table, until ctx expires or they exceed ReadBytes: at least one, and not always all. If a row is
// nil, refused has the reason.
//
// rows and refused have the same length, and belong to the first keys. The caller asks again for the rest. Rows that have to be read one by
// one may fill up to twice ReadBytes. If the deadline passes while the first row is read alone, that row is refused. After an error the
// results must not be used.
func (r *Reader) ReadRequested(ctx context.Context, a *parking.Request, keys []string) (rows []*inflight.Row, refused []string, err error) {
	reading := requested{Reader: r, request: a, outbox: r.res.Source.Outbox(a.Table), keys: keys, rows: make([]*inflight.Row, len(keys))}
	refused = make([]string, len(keys))
	if reading.outbox == nil {
		for i := range refused {
			refused[i] = parking.RefusedUnconfigured(a.Table)
		}
		return reading.rows, refused, nil
	}
	began := time.Now()
	read, err := reading.readTogether(ctx)
	for i := 0; i < read && err == nil; i++ {
		if reading.rows[i] != nil {
			continue
		}
		if i > 0 && reading.size > 2*ReadBytes {
			return reading.rows[:i], refused[:i], nil
		}
		err = reading.readAlone(ctx, i)
		switch {
		case errors.Is(ctx.Err(), context.DeadlineExceeded) && i > 0:
			return reading.rows[:i], refused[:i], nil
		case errors.Is(ctx.Err(), context.DeadlineExceeded):
			return reading.rows[:1], []string{fmt.Sprintf("reading it from the table took longer than %s: its id needs an index", time.Since(began).Round(time.Second))}, nil
		case IsUnpublishable(err):
			refused[i], err = err.Error(), nil
		}
	}
	return reading.rows[:read], refused[:read], err
}

// requested is a part of a request that is being read.
type requested struct {
	*Reader
	request *parking.Request
	outbox  *source.Outbox
	keys    []string
	// rows has an element for each key, which is nil until the row is read.
	rows []*inflight.Row
	size int
}

// firstBatch is the number of rows in the first statement. Later ones have as many as fit by the largest row so far, because the server sends
// all rows of a statement.
const firstBatch = 64

// readTogether reads the rows that can be published, in a few statements. It returns how many of the keys it has passed. After an error
// of a statement, as for an id that does not fit its column, the rest is left to readAlone. It then returns len(r.keys). A passed key whose
// row is still nil needs readAlone. The only error is a failure to connect.
func (r *requested) readTogether(ctx context.Context) (read int, err error) {
	conn, err := r.SQL.Conn(ctx)
	if err != nil {
		return 0, err
	}

	var found event.Event
	largest, full := 1, false
	err = outboxsql.Reading(ctx, conn, func(tx pgx.Tx) error {
		reader, err := outboxsql.NewIDReader(ctx, tx, r.outbox.Spec().Within(r.res.Conn.MaxPayload()))
		// After the first statement, each asks for as many rows as fit into the rest of ReadBytes if all are like the largest so far.
		for most := firstBatch; err == nil && !full && read < len(r.keys); most = max(1, (ReadBytes-r.size)/largest) {
			first := read
			var ids []string
			for _, key := range r.keys[first:min(first+most, len(r.keys))] {
				ids = append(ids, event.KeyID(key))
			}

			err = reader.Read(ctx, ids, func(i int, row outboxsql.Row) {
				i += first
				if full || r.rows[i] != nil {
					return
				}
				_ = row.Binding.Fill(&found, row.Values) // errors are found again when it is published
				if string(found.Key) == r.keys[i] && r.checkRow(r.outbox, row) == nil {
					r.add(i, row.Binding, row.Values)
					read = i + 1
					largest = max(largest, r.rows[i].Event.Size())
					full = r.size > ReadBytes
				}
			})
			if !full {
				read = first + len(ids)
			}
		}
		return err
	})
	if err != nil && !full {
		return len(r.keys), nil // readAlone meets the error again, and tells whether it concerns one row
	}
	return read, nil
}

// readAlone reads one row. An *UnpublishableError says why that is not possible.
func (r *requested) readAlone(ctx context.Context, i int) error {
	conn, err := r.SQL.Conn(ctx)
	if err != nil {
		return err
	}
	binding, values, err := r.fromTable(ctx, conn, r.outbox, &parking.Row{Key: r.keys[i]}, "was requested")
	if err == nil {
		r.add(i, binding, values)
	}
	return err
}

func (r *requested) add(i int, binding *event.Binding, values decoder.Tuple) {
	row := r.res.Pool.Row(inflight.Record{Outbox: r.outbox, Binding: binding, Values: values, Origin: inflight.Origin{Late: r.request.Late, Run: r.request.Run}})
	row.Pub.OutOfOrder = true
	row.Pub.Missing = r.request.Run == ""
	r.rows[i] = row
	r.size += row.Event.Size()
}
