package source

import (
	"bytes"
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
	"github.com/tidegate-cdc/tidegate/publish"
)

// ReadBoundary returns the stored boundary of an outbox. It is zero if there is none, as with polling.
func (r Records) ReadBoundary(ctx context.Context, o *Outbox) (outboxsql.Boundary, error) {
	if r.source.Polls() {
		return outboxsql.Boundary{}, nil
	}
	b, _, err := r.readBoundary(ctx, o)
	return b, err
}

func (r Records) readBoundary(ctx context.Context, o *Outbox) (b outboxsql.Boundary, revision uint64, err error) {
	stored, err := r.conn.Get(ctx, parking.BoundaryKey(r.source.Config.Source.Name, o.Table.Name))
	if errors.Is(err, jetstream.ErrStreamNotFound) || err == nil && stored == nil {
		return b, 0, nil
	}
	if err != nil {
		return b, 0, errorpolicy.FromNATS(err)
	}
	if exactjson.Unmarshal(stored.Data, &b) != nil { // without a boundary, nothing counts as proven
		return outboxsql.Boundary{}, stored.Seq, nil //nolint:nilerr // see above
	}
	return b, stored.Seq, nil
}

// ChangeBoundary stores what change makes of the boundary of an outbox. It calls change again if another process has written the
// boundary in the meantime. change must not modify the maps of its argument.
func (r Records) ChangeBoundary(ctx context.Context, o *Outbox, change func(outboxsql.Boundary) outboxsql.Boundary) error {
	for {
		was, revision, err := r.readBoundary(ctx, o)
		if err != nil {
			return err
		}
		next := change(was)
		if next.Unknown.All {
			return nil // that is what a missing boundary means
		}
		before, err := exactjson.Marshal(was)
		if err != nil {
			return err
		}
		data, err := exactjson.Marshal(next)
		if err != nil || bytes.Equal(data, before) {
			return err
		}
		if _, err = r.conn.Put(ctx, parking.BoundaryKey(r.source.Config.Source.Name, o.Table.Name), data, revision); !errors.Is(err, publish.ErrChanged) {
			return errorpolicy.FromNATS(err)
		}
	}
}

// MostIDs returns how many ids each set of a boundary may list, so that the boundary fits into a message.
func MostIDs(conn *publish.Conn) int { return min(2000, conn.MaxPayload()/512) }
