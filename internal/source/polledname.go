package source

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// checkPolledName is CheckName for polling. It refuses the first start of a source if another one has polled the same rows.
func (r Records) checkPolledName(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table, stream string) error {
	if first, err := r.NeverPolled(ctx); !first || err != nil {
		return err
	}
	marks, err := r.entries(ctx, parking.PolledKey("*"))
	if err != nil {
		return err
	}
	for _, mark := range marks {
		name, former := r.source.Config.Source.Name, strings.Split(mark.Key(), ".")[1]
		if !isPolled(mark) || former == name {
			continue
		}
		switch same, err := r.hasPolled(ctx, sql, former, t, stream); {
		case err != nil:
			return err
		case same && !r.isFresh(ctx, sql, t, stream):
			return &exitcode.Error{
				Code: exitcode.Usage,
				Err:  fmt.Errorf("start source %q for the first time: its outbox %s was already published as source %q, and that name is part of every message id", name, t.Name, former),
				Hint: fmt.Sprintf("if the database or the source was renamed, set source: {name: %s}; if it is a copy of that database, give it streams of its own. "+
					"To replace source %[1]s, and go on with other ids: nats kv del %s %s", former, publish.ParkedBucket, mark.Key()),
			}
		}
	}
	return nil
}

// isFresh reports whether no event is left that another name could repeat, as after a developer's reset: the stream has never had a
// message, and no row is marked.
func (r Records) isFresh(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table, stream string) (fresh bool) {
	st, err := r.conn.JetStream().Stream(ctx, stream)
	unused := errors.Is(err, jetstream.ErrStreamNotFound) || err == nil && st.CachedInfo().State.LastSeq == 0
	return unused && sql.QueryRow(ctx, "SELECT NOT EXISTS (SELECT"+t.From()+" WHERE "+t.Done()+")").Scan(&fresh) == nil && fresh
}

// hasPolled reports whether another source has polled the table with the same mapping. It has if it used this running server, or if it
// has stopped, and its last event in the stream is a row of this database.
func (r Records) hasPolled(ctx context.Context, sql *pgx.Conn, other string, t *outboxsql.Table, stream string) (bool, error) {
	if _, unordered := t.Order(); unordered != nil {
		return false, nil //nolint:nilerr // it cannot be polled, which the poller reports
	}
	var polled struct{ Mapping string }
	if err := r.getJSON(ctx, parking.MappingKey(other, t.Name), &polled); err != nil || polled.Mapping != t.Polling(false).Mapping() {
		return false, err
	}
	here, err := owner.Read(ctx, sql)
	if err != nil {
		return false, err
	}
	there, running, err := owner.PolledFrom(ctx, r.conn, other)
	if err != nil || there.Is(&here) || running && there.Address != here.Address {
		return there.Is(&here), errorpolicy.FromNATS(err)
	}
	var acknowledged struct{ Mark publish.Mark }
	if err := r.getJSON(ctx, parking.StreamRecordKey(other, stream), &acknowledged); err != nil {
		return false, err
	}
	last, ok := event.ParseMsgID(acknowledged.Mark.MsgID)
	if !ok || last.Table != t.Name || !t.Binding.IdentifiesRows() {
		return false, nil
	}
	return hasRow(ctx, sql, t, last.Key)
}

// hasRow reports whether the table has the row with a key, as far as the role may see.
func hasRow(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table, key string) (bool, error) {
	if may, err := t.MayRead(ctx, sql); !may || err != nil {
		return false, err
	}
	row, err := outboxsql.One(ctx, sql, t.Spec, []byte(event.KeyID(key)), key)
	if outboxsql.NotOfType(err) {
		return false, nil
	}
	if err != nil || row.Values == nil {
		return false, err
	}
	var found event.Event
	_ = row.Binding.Fill(&found, row.Values) // the key is filled in any case
	return string(found.Key) == key, nil
}

// getJSON reads a key of the bucket of parked rows into v. A key that is missing, or cannot be decoded, leaves v as it is.
func (r Records) getJSON(ctx context.Context, key string, v any) error {
	m, err := r.conn.Get(ctx, key)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if m != nil {
		_ = json.Unmarshal(m.Data, v)
	}
	return errorpolicy.FromNATS(err)
}
