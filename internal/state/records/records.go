// Package records reads and writes what NATS records about a source and its outboxes.
package records

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Store holds the records of one source: its kind and owner, its gap, takeovers and boundaries, and its parked rows.
type Store struct {
	source *source.Source
	conn   *publish.Conn
}

// Of returns a source's records on a connection. It reads nothing.
func Of(src *source.Source, conn *publish.Conn) Store { return Store{src, conn} }

func (r Store) sourceName() string { return r.source.Config.Source.Name }

// readRecord returns the JSON value of a key in the bucket of parked rows. It is zero if the key is missing, deleted or unreadable.
func readRecord[T any](ctx context.Context, conn *publish.Conn, key string) (record T, revision uint64, err error) {
	stored, err := conn.Get(ctx, key)
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return record, 0, nil
	case err != nil || stored == nil:
		return record, 0, errorpolicy.FromNATS(err)
	}
	var read T
	if exactjson.Unmarshal(stored.Data, &read) == nil {
		record = read
	}
	return record, stored.Seq, nil
}

// changeRecord stores what change makes of such a value, unless that is the same. It begins again if another process has written the key.
func changeRecord[T any](ctx context.Context, conn *publish.Conn, key string, change func(T) T) error {
	for {
		was, revision, err := readRecord[T](ctx, conn, key)
		if err != nil {
			return err
		}
		before, err := exactjson.Marshal(was)
		if err != nil {
			return err
		}
		data, err := exactjson.Marshal(change(was))
		if err != nil || bytes.Equal(data, before) {
			return err
		}
		_, err = conn.Put(ctx, key, data, revision)
		if !errors.Is(err, publish.ErrChanged) {
			return errorpolicy.FromNATS(err)
		}
	}
}

// getJSON reads a key of the bucket of parked rows into v. A key that is missing, or cannot be decoded, leaves v as it is.
func (r Store) getJSON(ctx context.Context, key string, v any) error {
	m, err := r.conn.Get(ctx, key)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if m != nil {
		_ = json.Unmarshal(m.Data, v)
	}
	return errorpolicy.FromNATS(err)
}
