package source

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
)

// GeometryLimit returns the most bytes that a geometry may take in a message to a stream, which may be nil.
func (o *Outbox) GeometryLimit(stream *publish.Stream, maxPayload int) int {
	if stream != nil && stream.MaxMsgSize > 0 {
		maxPayload = min(maxPayload, stream.MaxMsgSize)
	}
	return maxPayload - min(o.BodyOverhead, maxPayload/2)
}

// NewLookup returns the look-up of geometries, nil if no outbox is of kind feature. It limits geometries to what fits into a message of the
// outbox's stream and of the NATS server, whose max_payload is given. That limit is written to Places.MaxBytes of every outbox and published
// table. The limit of a stream applies only if Outbox.Stream is set by now. All outboxes share the result, and the caller closes it.
func (s *Source) NewLookup(maxPayload int) (l *lookup.Lookup, err error) {
	for _, o := range s.All() {
		if o.Places == nil {
			continue
		}
		o.Places.MaxBytes = o.GeometryLimit(o.Stream, maxPayload)
		if l != nil {
			continue
		}
		if l, err = lookup.New(s.Config.Postgres.Lookup(), s.Config.Postgres.LookupURL, s.Config.Login, s.Config.Waits, s.Log); err != nil {
			return nil, &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: "check postgres.lookup_url"}
		}
		l.Crashes = s.Crashes
	}
	return l, nil
}

// TryLookup tries a look-up. If the primary answered because the server of postgres.lookup_url is away, away is the reason.
// It asks for the made-up id 0, on connections of its own, and ignores whether that feature exists. If ctx ends during retries, the
// error is that of the last attempt.
func TryLookup(ctx context.Context, cfg *config.Config, t *lookup.Table) (away string, err error) {
	l, err := lookup.New(cfg.Postgres.Lookup(), cfg.Postgres.LookupURL, cfg.Login, cfg.Waits, slog.New(slog.DiscardHandler))
	if err != nil {
		return "", err
	}
	defer l.Close()
	err = l.Batch(ctx, []*lookup.Row{{Table: t, ID: []byte("0"), Commit: 1, Feature: &geometry.Feature{}}})
	if ctx.Err() != nil && l.Failure() != nil {
		return "", l.Failure()
	}
	return l.Away(), err
}

// sampleBytes is the size above which LookUpSample reads only the place of a geometry.
const sampleBytes = 1 << 20

// LookUpSample returns the geometries of a few features, without versions and properties. It asks the primary, on a connection of its own.
func LookUpSample(ctx context.Context, cfg *config.Config, t *lookup.Table, ids []string) ([]*lookup.Row, error) {
	l, err := lookup.New(cfg.Postgres.Lookup(), "", cfg.Login, cfg.Waits, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	defer l.Close()

	table := &lookup.Table{Table: t.Table, ID: t.ID, Geom: t.Geom, AssumeSRID: t.AssumeSRID, MaxBytes: sampleBytes}
	rows := make([]*lookup.Row, len(ids))
	for i, id := range ids {
		rows[i] = &lookup.Row{Table: table, ID: []byte(id), Feature: &geometry.Feature{}}
	}
	return rows, l.Batch(ctx, rows)
}

// FindFeatures returns the statuses of features, without their versions. After an error, it returns those of the first ids. It asks the
// primary, on a connection of its own.
func (s *Source) FindFeatures(ctx context.Context, t *lookup.Table, ids []string) (statuses []geometry.Status, _ error) {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	l, err := lookup.New(s.Config.Postgres.Lookup(), "", s.Config.Login, s.Config.Waits, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	defer l.Close()
	l.Crashes = s.Crashes

	table := &lookup.Table{Table: t.Table, ID: t.ID, Geom: t.Geom, AssumeSRID: t.AssumeSRID, MaxBytes: 1} // no geometry is transferred
	for chunk := range slices.Chunk(ids, lookup.MostRows) {
		rows := make([]*lookup.Row, len(chunk))
		for i, id := range chunk {
			rows[i] = &lookup.Row{Table: table, ID: []byte(id), Feature: &geometry.Feature{}}
		}
		for len(rows) > 0 {
			n, err := l.Next(ctx, rows, sampleBytes)
			if err != nil {
				return statuses, err
			}
			for _, r := range rows[:n] {
				statuses = append(statuses, r.Feature.Status)
			}
			rows = rows[n:]
		}
	}
	return statuses, nil
}

// findTimeout bounds FindFeatures, which waits while the table is locked.
const findTimeout = time.Minute
