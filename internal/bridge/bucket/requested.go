package bucket

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// ReadBytes bounds what is read of parked or requested rows at once. The last row may exceed it.
const ReadBytes = 8 << 20

// ReadRequested reads rows from their table, until ctx expires or they exceed ReadBytes: at least one, and not always all. If a row is
// nil, refused has the reason.
func ReadRequested(ctx context.Context, res *instance.Resources, a *parking.Request, keys []string) (rows []*inflight.Row, refused []string, err error) {
	b, o := NewReader(res), res.Source.Outbox(a.Table)
	defer b.SQL.Close(ctx)
	size, began := 0, time.Now()
	refuse := func(why string) { rows, refused = append(rows, nil), append(refused, why) }
	for _, key := range keys {
		if size > ReadBytes {
			break
		}
		if o == nil {
			refuse("not configured as an outbox: table " + a.Table)
			continue
		}
		conn, err := b.SQL.Conn(ctx)
		if err != nil {
			return nil, nil, err
		}
		binding, values, err := b.fromTable(ctx, conn, o, &parking.Row{Key: key}, "was requested")
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			if len(rows) == 0 {
				refuse(fmt.Sprintf("reading it from the table took longer than %s: its id needs an index", time.Since(began).Round(time.Second)))
			}
			break
		}
		if IsUnpublishable(err) {
			refuse(err.Error())
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		r := b.Resources.Pool.Row(inflight.Record{Outbox: o, Binding: binding, Values: values, Origin: inflight.Origin{Late: a.Late, Run: a.Run}})
		r.Pub.OutOfOrder, r.Pub.Missing = true, a.Run == ""
		size += r.Event.Size()
		rows, refused = append(rows, r), append(refused, "")
	}
	return rows, refused, nil
}
