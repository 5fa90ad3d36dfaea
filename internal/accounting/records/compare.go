package records

import (
	"context"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// TablesAndStreams calls TableAndStream for several outboxes, and opens each stream once. cp may be nil. The streams in absent are not
// opened, and count as empty.
//
// If the stream or a record of an outbox cannot be read, failed gets the error. It returns nil to go on without that outbox, or an error to
// stop.
func (s Store) TablesAndStreams(ctx context.Context, outboxes []*source.Outbox, cp *publish.Checkpoint, absent []string, failed func(*source.Outbox, error) error) (sides []missing.TableAndStream, _ error) {
	ids, err := s.ReadIDs(ctx)
	if err != nil {
		return nil, err
	}
	streams, unopened := map[string]*publish.Stream{}, map[string]error{}
	for _, name := range absent {
		streams[name] = &publish.Stream{Name: name}
	}

	superseded := map[string]uint64{}
	for _, o := range outboxes {
		name := o.StreamName
		if o.Stream != nil { // a bridge has opened it
			streams[name] = o.Stream
		} else if _, tried := streams[name]; !tried {
			streams[name], unopened[name] = s.conn.OpenStream(ctx, name, s.source.Subjects(name))
		}
		var side missing.TableAndStream
		err := unopened[name]
		if err == nil {
			side, err = s.TableAndStream(ctx, ids, o, streams[name], cp)
		}
		if err == nil && s.source.Polls() {
			if _, isRead := superseded[name]; !isRead {
				superseded[name], unopened[name] = s.polledSupersededUpTo(ctx, name)
			}
			side.SupersededUpTo, err = superseded[name], unopened[name]
		}
		if err == nil {
			side.Absent = slices.Contains(absent, name)
			sides = append(sides, side)
		} else if err := failed(o, err); err != nil {
			return nil, err
		}
	}
	return sides, nil
}

// TableAndStream collects what package missing needs to compare an outbox with its stream: the table, the stream, and the outbox's records.
// cp may be nil. st may be nil only if cp is.
func (s Store) TableAndStream(ctx context.Context, ids IDs, o *source.Outbox, st *publish.Stream, cp *publish.Checkpoint) (side missing.TableAndStream, err error) {
	side = missing.TableAndStream{Table: o.Spec(), Stream: st}
	if cp != nil {
		side.ForeignUpTo = cp.ForeignUpTo[st.Name]
		side.SupersededUpTo = cp.SupersededUpTo(st.Name)
		side.Accepted = cp.AcceptedAt
		if side.Cut, err = s.cutOf(ctx, o, cp); err != nil {
			return side, err
		}
	}
	side.Boundary, err = s.ReadBoundary(ctx, o)
	if damaged := kvrecord.Damage(err); damaged != nil && damaged.Key == s.verified(o.Table.Name).Key {
		// Only the record of verification is damaged. Go on with the stored boundary alone, because that damage must not stop a replay.
		s.source.Log.Warn("comparing without the rows that verification has found missing", "error", damaged, "hint", damaged.Hint)
		side.Boundary, err = s.StoredBoundary(ctx, o)
	}
	if err != nil {
		return side, err
	}
	if side.As, err = ids.Of(o.Table.Name); err != nil {
		return side, err
	}
	side.Takeover, err = s.Takeover(ctx, o)
	return side, errorpolicy.FromNATS(err)
}

// polledSupersededUpTo returns [publish.Fingerprint.SupersededUpTo] from the stream record of a polling source, which has no checkpoint.
// A damaged record counts as none.
func (s Store) polledSupersededUpTo(ctx context.Context, stream string) (uint64, error) {
	type seen struct {
		Fingerprint publish.Fingerprint `json:"fingerprint"`
	}
	r, _, err := StreamRecord[seen](s.sourceName(), stream).Read(ctx, s.conn)
	return r.Fingerprint.SupersededUpTo(), errorpolicy.FromNATS(kvrecord.UnlessDamaged(err))
}

// cutOf returns the point up to which verification has compared an outbox, so that a comparison can leave out the older rows. A wrong point
// would hide missing rows. So the result is zero, which means "compare all rows", in these cases:
//
//   - The record is about another stream, or from before the last accepted restore or loss.
//   - Verification cannot run, or reads only the rows of a partial index.
//   - The record is damaged. That is no error.
func (s Store) cutOf(ctx context.Context, o *source.Outbox, cp *publish.Checkpoint) (missing.Cut, error) {
	v, err := s.ReadVerified(ctx, o.Table.Name)
	sameHistory := v.Scope.Stream == o.StreamName && v.Scope.Accepted == max(0, cp.AcceptedAt.UnixMicro())
	coversAllRows := v.Obstacle == "" && v.Scope.Where == ""
	if err != nil || !sameHistory || !coversAllRows {
		return missing.Cut{}, kvrecord.UnlessDamaged(err)
	}
	return missing.Cut{
		Seq:    min(v.Earlier.Seq, v.ReadFrom),
		Column: v.Scope.Column, After: v.After, Type: v.Scope.Type,
		XID: v.Earlier.XID, At: v.Earlier.At,
	}, nil
}

// ParkedIDs returns the ids of the rows that have an entry in the bucket of parked rows, in any state, by the name of their table.
func (s Store) ParkedIDs(ctx context.Context) (map[string][]string, error) {
	rows, err := parking.List(ctx, s.conn, s.sourceName())
	ids := map[string][]string{}
	for _, row := range rows {
		ids[row.Table] = append(ids[row.Table], event.KeyID(row.Key))
	}
	return ids, errorpolicy.FromNATS(err)
}

// ParkedRows returns a function that reports whether a row has an entry in the bucket of parked rows, by its table and key. Such a row
// rightly has no message, so it is not missing. That holds for parked, waiting and discarded rows. An entry for a deliberate
// redelivery does not count, because it says nothing about the row's first message.
func (s Store) ParkedRows(ctx context.Context) (func(table, key string) bool, error) {
	return s.rowsIn(ctx, parking.Parked, parking.Waiting, parking.Discarded)
}

// DiscardedRows is like ParkedRows, but its function is true only for rows that an operator has discarded.
func (s Store) DiscardedRows(ctx context.Context) (func(table, key string) bool, error) {
	return s.rowsIn(ctx, parking.Discarded)
}

// rowsIn reads the bucket of parked rows once, and returns a function that reports whether a row was in one of the states. That function
// does no I/O.
//
// A key is a row's id, often followed by @ and its created_at. The time can change, as when its column gets another type. So a row also
// matches an entry under a key that it may have had before. If the table's id record is damaged, those keys are not known, and the id alone
// decides. So it does for a key that is too long to be stored.
func (s Store) rowsIn(ctx context.Context, states ...parking.State) (func(table, key string) bool, error) {
	rows, err := parking.List(ctx, s.conn, s.sourceName())
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	keys := map[[2]string][]string{} // by table and id
	longIDs := map[[2]string]bool{}  // by table and parking.DigestOfID
	for _, row := range rows {
		switch {
		case row.Run != "" || !slices.Contains(states, row.State):
		case row.LongID != "":
			longIDs[[2]string{row.Table, row.LongID}] = true
		default:
			id, _, _ := strings.Cut(row.Key, "@")
			keys[[2]string{row.Table, id}] = append(keys[[2]string{row.Table, id}], row.Key)
		}
	}
	ids, err := s.ReadIDs(ctx)
	return func(table, key string) bool {
		if len(longIDs) > 0 && longIDs[[2]string{table, parking.DigestOfID([]byte(key))}] {
			return true
		}
		id, _, _ := strings.Cut(key, "@") // the key of a row above publish.max_row may lack its created_at
		as, damaged := ids.Of(table)
		return slices.ContainsFunc(keys[[2]string{table, id}], func(parked string) bool {
			return parked == id || damaged != nil || as.MayHaveHad(key, parked)
		})
	}, err
}
