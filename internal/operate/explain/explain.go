// Package explain finds out what happened to one row of an outbox or of a published table, or to the events of an aggregate.
package explain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Explanation is where an outbox row is, and why.
type Explanation struct {
	Table, ID string
	MsgID     string // "" if the row is neither in its table nor in the stream
	Stream    string

	// Message is what would be published for the row now. It lacks what only the replication stream provides: position, commit
	// time, and the feature's previous geometry. It is nil if the row is not in its table, or no message can be made of it.
	Message *event.Message
	// LookedUp means that Message has the feature as it is now. A stored message has it as it was.
	LookedUp bool
	// Left is the subject of the feature's previous place, to which a message is published first. "" if there is no such message.
	Left string
	// Refused is why the row cannot be published as it is, or "".
	Refused string
	// ExceedsLimit is set if Refused is about the size of the message.
	ExceedsLimit bool

	IsKey   bool // ID is a key of a published table. Copies are then its last messages, and there is no Message.
	InTable bool
	State   string // one of the constants below, or a parking.State
	Detail  string // explains State to the operator
	Copies  []*publish.Message
	Parked  *parking.Row // regardless of State: a row that was published may have been discarded before
	Notes   []string     // what could not be checked

	// StoredLeft is the left message that precedes the one for which Consumers are shown, or nil.
	StoredLeft *publish.Message

	Consumers []consumers.Fate // of a row that was published
	Unseen    []consumers.Unseen
}

// The states of rows that are not parked.
const (
	StatePublished  = "published"   // its stream has it
	StateWaiting    = "waiting"     // it is not published yet
	StateGone       = "gone"        // it was published, but the stream does not have it any more
	StateDoneBefore = "done_before" // it was not pending at the first start, so tidegate has left it out
	StateUnknown    = "unknown"     // waiting or gone
	StateExcluded   = "excluded"    // outboxes[].only or outboxes[].published excludes it
	StateNowhere    = "nowhere"     // neither the table nor the stream nor the parked rows have it
)

// explaining is the work on one Explanation.
type explaining struct {
	Source   *source.Source
	conn     *publish.Conn
	sql      *pgx.Conn
	outbox   *source.Outbox
	out      *Explanation
	event    event.Event
	stream   *publish.Stream // nil if it does not exist
	state    publish.State   // of the stream
	marked   bool            // the row is marked as published
	pending  bool            // by its mark. With a status such as FAILED, a row is neither.
	excluded bool            // by outboxes[].only
	dueAt    string          // the time for which it waits, or ""
	as       missing.PublishedAs
	seen     map[string]uint64 // by subject: the last stream sequence that was searched without finding the row
	// msgID is the Nats-Msg-Id by which the row was named, and key is the key in it. Both are "" if it was named by its id.
	msgID, key string
	// blocked is set if the parked rows show why the row is not published.
	blocked bool
	// redelivered holds the redeliveries of the row that the last search has found.
	redelivered []*publish.Message
}

// Row looks for a row in its table, in its stream, and among the parked rows. ref is the outbox id, or "schema.table:id" if
// several outboxes have the id, or "schema.table:key" for a published table, or a Nats-Msg-Id.
// It writes nothing, and works whether or not a bridge is running. Errors are *exitcode.Error.
// A row that is found nowhere is not an error. inboxes are the URLs of consumers' databases.
func Row(ctx context.Context, src *source.Source, ref string, inboxes ...string) (*Explanation, error) {
	sql, err := Connect(ctx, src)
	if err != nil {
		return nil, err
	}
	defer source.CloseSQL(ctx, sql)
	conn, err := src.DialNATS(ctx, publish.Hooks{})
	if err != nil {
		return nil, errorpolicy.ToExit(errorpolicy.FromNATS(err))
	}
	defer conn.Close()
	outboxes, id := candidates(src, ref)
	var msgID, key string
	if m, ok := parseMsgID(src, ref); ok {
		outboxes, id = []*source.Outbox{src.Outbox(m.Table)}, event.KeyID(m.Key)
		msgID, key = ref, m.Key
	}
	var all []*explaining
	for _, o := range outboxes {
		x := newExplaining(src, sql, o)
		x.conn, x.out.ID = conn, id
		x.msgID, x.key = msgID, key
		all = append(all, x)
	}
	out, err := choose(ctx, all)
	if err == nil {
		out.follow(ctx, &consumers.Reader{Source: src, URLs: inboxes}, conn, msgID)
	}
	return out, errorpolicy.ToExit(err)
}

// Newest returns the message that the newest row of an outbox would become, without a State. It returns nil if the outbox has no row.
// It needs only SELECT on the table, and no NATS server. sql must come from Connect.
func Newest(ctx context.Context, src *source.Source, sql *pgx.Conn, name string) (*Explanation, error) {
	o := src.Outbox(name)
	if o == nil {
		return nil, fmt.Errorf("read the newest row of %s: not configured as an outbox", name)
	}
	if o.Changes != nil {
		return newExplaining(src, sql, o).sample(ctx)
	}
	row, err := outboxsql.Newest(ctx, sql, o.Spec())
	if err != nil || row.Values == nil {
		return nil, errorpolicy.ToExit(err)
	}
	x := newExplaining(src, sql, o)
	return x.out, errorpolicy.ToExit(x.build(ctx, row))
}

// Connect opens a connection to the database, and reads the time zone of the source there.
func Connect(ctx context.Context, src *source.Source) (*pgx.Conn, error) {
	sql, err := src.ConnectSQL(ctx, "explain")
	if err != nil {
		return nil, errorpolicy.ToExit(err)
	}
	if err := src.ReadTimeZone(ctx, sql); err != nil {
		source.CloseSQL(ctx, sql)
		return nil, errorpolicy.ToExit(err)
	}
	return sql, nil
}

func newExplaining(src *source.Source, sql *pgx.Conn, o *source.Outbox) *explaining {
	return &explaining{Source: src, sql: sql, outbox: o, seen: map[string]uint64{}, out: &Explanation{Table: o.Table.Name, Stream: o.StreamName}}
}

// read reads the row and builds its message, as for publishing. If the table lacks the row, or has only another that reuses its id, InTable stays
// false, and that is no error.
func (e *explaining) read(ctx context.Context) error {
	if err := e.openStream(ctx); err != nil {
		return err
	}
	row, err := outboxsql.One(ctx, e.sql, e.outbox.Spec().Within(e.maxPayload()), []byte(e.out.ID), e.key)
	if pg := (*pgconn.PgError)(nil); errors.As(err, &pg) {
		switch {
		case strings.HasPrefix(pg.Code, "22"):
			return &exitcode.Error{
				Code: exitcode.Usage, Err: fmt.Errorf("explain %q: not a valid id for %s: %s", e.out.ID, e.out.Table, pg.Message),
				Hint: "give the id of the outbox row (outboxes[].columns.id); " + AggregateHint(e.out.ID),
			}
		case pg.Code == pgerr.InsufficientPrivilege:
			const seeEveryRow = "if the table has row security, the role must see every row"
			hint := cmp.Or(privilege.Advice(ctx, e.sql.PgConn(), e.out.Table), seeEveryRow)
			return &exitcode.Error{Code: exitcode.Postgres, Err: err, Hint: hint}
		}
	}
	if err != nil || row.Values == nil {
		return err
	}
	if e.isOtherRow(ctx, row) {
		return nil
	}
	return e.build(ctx, row)
}

// take notes what the table says about the row.
func (e *explaining) take(row outboxsql.Row, ev event.Event) {
	e.marked, e.pending = row.Done, row.Unpublished
	e.excluded, e.dueAt = !row.Ours, row.NotBefore
	e.event = ev
	e.out.InTable, e.out.ID = true, string(ev.ID)
	e.out.MsgID = string(event.AppendMsgID(nil, e.Source.Config.Source.Name, e.out.Table, ev.Key, ""))
}

// build makes the message of a row of the table.
func (e *explaining) build(ctx context.Context, row outboxsql.Row) error {
	r := new(inflight.Pool).Row(inflight.Record{Outbox: e.outbox, Binding: row.Binding, Values: row.Values, Omitted: row.Omitted})
	r.Pub.Stream, r.Pub.OutOfOrder = e.stream, true
	e.take(row, r.Event)
	if e.excluded {
		e.out.Refused = "outboxes[].only excludes the row"
		return nil
	}
	return e.buildMessage(ctx, r)
}

// buildMessage sets Message, Left and Refused. A row that cannot be published is no error, and may have both a Message and Refused.
func (e *explaining) buildMessage(ctx context.Context, r *inflight.Row) error {
	builder := inflight.Builder{LookUp: e.lookUp, MaxPayload: e.maxPayload()}
	if err := builder.Build(ctx, []*inflight.Row{r}); err != nil {
		return err
	}
	if r.Unpublishable != nil {
		e.out.Refused = parking.Readable(r.Unpublishable.Error())
		limit, isLimit := errors.AsType[*publish.LimitError](r.Unpublishable)
		e.out.ExceedsLimit = isLimit && limit.Limit > 0
	}
	if poison := (*event.PoisonError)(nil); !errors.As(r.Unpublishable, &poison) && r.Pub.Msg.Subject != "" {
		e.out.Message = &r.Pub.Msg
	}
	if r.Pub.First != nil {
		e.out.Left = r.Pub.First.Subject
	}
	return nil
}

// maxPayload returns max_payload of the NATS server, or its default if there is no connection.
func (e *explaining) maxPayload() int {
	if e.conn == nil {
		return 1 << 20
	}
	return e.conn.MaxPayload()
}

// openStream reads the limits of the stream. If there is no stream, findCopies reports that.
func (e *explaining) openStream(ctx context.Context) (err error) {
	e.stream, err = e.conn.OpenStream(ctx, e.out.Stream, []string{e.outbox.Route.Subjects()})
	if lost := (*publish.LostError)(nil); errors.As(err, &lost) {
		return nil
	}
	return errorpolicy.FromNATS(err)
}

// lookUp looks up where the row's feature is and was.
func (e *explaining) lookUp(ctx context.Context, rows []*lookup.Row) (int, error) {
	e.out.LookedUp = true
	places := *e.outbox.Places // a copy, because the console explains several rows at once
	places.MaxBytes = e.outbox.GeometryLimit(e.stream, e.maxPayload())
	for _, r := range rows {
		r.Table = &places
	}
	l, err := lookup.New(e.Source.Config.Postgres.Lookup(), e.Source.Config.Postgres.LookupURL, e.Source.Config.Login, e.Source.Config.Waits, e.Source.Log)
	if err != nil {
		return 0, err
	}
	defer l.Close()
	return len(rows), l.Batch(ctx, rows)
}
