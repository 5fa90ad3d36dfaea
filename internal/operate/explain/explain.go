// Package explain finds out what happened to one row of an outbox.
package explain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/geometry"
	"github.com/tidegate-cdc/tidegate/internal/backfill"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/lookup"
	"github.com/tidegate-cdc/tidegate/internal/parking"
	"github.com/tidegate-cdc/tidegate/internal/process/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Explanation is where an outbox row is, and why.
type Explanation struct {
	Table, ID string
	MsgID     string // "" if the row is neither in its table nor in the stream
	Stream    string

	// Message is what would be published for the row now. It lacks what only the replication stream provides: position, commit
	// time, and the feature's previous geometry. It is nil if the row is not in its table, or no message can be made of it.
	Message *event.Message
	// Left is the subject of the feature's previous place, to which a message is published first. "" if there is no such message.
	Left string
	// Refused is why the row cannot be published as it is, or "".
	Refused string

	InTable bool
	State   string // one of the constants below, or a parking.State
	Detail  string // explains State to the operator
	Copies  []*publish.Message
	Parked  *parking.Row // regardless of State: a row that was published may have been discarded before
	Notes   []string     // what could not be checked
}

// The states of rows that are not parked.
const (
	StatePublished = "published" // its stream has it
	StateWaiting   = "waiting"   // it is not published yet
	StateGone      = "gone"      // it was published, but the stream does not have it any more
	StateUnknown   = "unknown"   // waiting or gone
	StateNowhere   = "nowhere"   // neither the table nor the stream nor the parked rows have it
)

// explaining is the work on one Explanation.
type explaining struct {
	*source.Source
	conn   *publish.Conn
	sql    *pgx.Conn
	outbox *source.Outbox
	out    *Explanation
	event  event.Event
	stream *publish.Stream   // nil if it does not exist
	state  publish.State     // of the stream
	marked bool              // a polling source has marked the row as published
	seen   map[string]uint64 // by subject: the last stream sequence that was searched without finding the row
}

// Row looks for a row in its table, in its stream, and among the parked rows. ref is the outbox id, or "schema.table:id" if there
// are several outboxes. It writes nothing, and works whether or not a bridge is running. Errors are *exitcode.Error. A row that
// is found nowhere is not an error.
func Row(ctx context.Context, src *source.Source, ref string) (*Explanation, error) {
	o, id, err := find(src, ref)
	if err != nil {
		return nil, err
	}
	sql, err := slot.ConnectSQL(ctx, src.Slot, "explain")
	if err != nil {
		return nil, errorpolicy.ToExit(err)
	}
	defer source.CloseSQL(ctx, sql)
	if err := src.ReadTimeZone(ctx, sql); err != nil {
		return nil, errorpolicy.ToExit(err)
	}
	conn, err := src.DialNATS(ctx, publish.Hooks{})
	if err != nil {
		return nil, errorpolicy.ToExit(errorpolicy.FromNATS(err))
	}
	defer conn.Close()
	x := &explaining{Source: src, conn: conn, sql: sql, outbox: o, seen: map[string]uint64{}, out: &Explanation{
		Table: o.Table.Name, ID: id, Stream: o.StreamName,
	}}
	if err := x.openStream(ctx); err != nil {
		return nil, errorpolicy.ToExit(err)
	}
	if err := x.read(ctx); err != nil {
		return nil, errorpolicy.ToExit(err)
	}
	return x.out, errorpolicy.ToExit(x.locate(ctx))
}

// find returns the outbox and the id that a reference names.
func find(src *source.Source, ref string) (*source.Outbox, string, error) {
	var tables []string
	for _, o := range src.Outboxes {
		if id, ok := strings.CutPrefix(ref, o.Table.Name+":"); ok && id != "" {
			return o, id, nil
		}
		tables = append(tables, o.Table.Name)
	}
	if len(tables) == 1 && ref != "" {
		return src.Outboxes[0], ref, nil
	}
	return nil, "", &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("explain %q: it names no configured outbox", ref),
		Hint: "write schema.table:id; the outboxes are " + strings.Join(tables, ", "),
	}
}

// read reads the row and builds its message, as for publishing.
func (x *explaining) read(ctx context.Context) error {
	columns, values, err := backfill.One(ctx, x.sql, backfill.Table{Table: x.outbox.Table, OrderBy: x.outbox.OrderBy}, []byte(x.out.ID), "")
	if pg := (*pgconn.PgError)(nil); errors.As(err, &pg) {
		switch {
		case strings.HasPrefix(pg.Code, "22"):
			return &exitcode.Error{
				Code: exitcode.Usage, Err: fmt.Errorf("explain %q: not a valid id for %s: %s", x.out.ID, x.out.Table, pg.Message),
				Hint: "the id is the value of the column that outboxes[].columns.id names",
			}
		case pg.Code == "42501":
			return &exitcode.Error{Code: exitcode.Postgres, Err: err, Hint: "GRANT SELECT ON " + x.outbox.QuotedName() + " TO the bridge's role; if the table has row security, the role must see every row"}
		}
	}
	if err != nil || values == nil {
		return err
	}
	x.out.InTable = true
	if i := slices.IndexFunc(columns, func(c event.Column) bool { return c.Name == x.outbox.PublishedAt }); i >= 0 {
		x.marked = values[i].Kind != decoder.ValueNull
	}
	return x.route(ctx, columns, values)
}

func (x *explaining) route(ctx context.Context, columns []event.Column, values decoder.Tuple) error {
	binding, err := x.outbox.Table.BindColumns(columns)
	if err != nil {
		return err
	}
	var m event.Message
	err = binding.Fill(&x.event, values)
	x.out.MsgID = string(event.AppendMsgID(nil, x.Config.Source.Name, x.out.Table, x.event.Key, ""))
	if err == nil {
		var feature *geometry.Feature
		if feature, err = x.geometry(ctx); err != nil {
			return err
		}
		var left event.Message
		if err = x.outbox.Route.Fill(&m, &x.event, feature); err == nil {
			_, err = x.outbox.Route.Left(&left, &m, &x.event, feature)
		}
		x.out.Left = left.Subject
	}
	if poison := (*event.PoisonError)(nil); errors.As(err, &poison) {
		x.out.Refused = poison.Error()
		return nil
	}
	x.out.Message = &m
	if err == nil && x.stream != nil {
		if refusal := x.stream.Check(&m, x.conn.MaxPayload()); refusal != nil {
			x.out.Refused = refusal.Error()
		}
	}
	return err
}

// openStream reads the limits of the stream. If there is no stream, findCopies reports that.
func (x *explaining) openStream(ctx context.Context) (err error) {
	x.stream, err = x.conn.OpenStream(ctx, x.out.Stream, []string{x.outbox.Route.Subjects()})
	if lost := (*publish.LostError)(nil); errors.As(err, &lost) {
		return nil
	}
	return errorpolicy.FromNATS(err)
}

// geometry looks up where the row's feature is and was. It returns nil if the message does not describe that.
func (x *explaining) geometry(ctx context.Context) (*geometry.Feature, error) {
	row := &inflight.Row{Event: x.event, Outbox: x.outbox}
	if rows := row.AddLookups(nil); len(rows) > 0 {
		places := *x.outbox.Places // a copy, because the console explains several rows at once
		places.MaxBytes = x.outbox.GeometryLimit(x.stream, x.conn.MaxPayload())
		for _, r := range rows {
			r.Table = &places
		}
		l, err := lookup.NewWithLogin(x.Config.Postgres.Lookup(), x.Config.Postgres.LookupURL, x.Config.Login, x.Log)
		if err != nil {
			return nil, err
		}
		defer l.Close()
		if err := l.Batch(ctx, rows); err != nil {
			return nil, err
		}
	}
	return row.LookedUp(), nil
}
