package explain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/publish"
)

// History is what happened to the events of one aggregate.
type History struct {
	Aggregate string   // as type/id or schema.table:type/id
	Events    []*Event // outbox by outbox, the oldest first
	// Searched and NotSearched name tables, sequences and subjects for the operator.
	Searched, NotSearched []string
	// Bounded is set if a search without Bounds would read more.
	Bounded bool
	// Similar names some aggregates with the same id and another type, or with a tenant before it, if there are no Events.
	Similar []string
	Notes   []string
	Unseen  []consumers.Unseen
}

// ByOutbox returns a History for each outbox that has events, named schema.table:type/id, because each outbox has aggregates of its own.
// Unless there are several, it returns h alone.
func (h *History) ByOutbox() []*History {
	var parts []*History
	for i, e := range h.Events {
		if i == 0 || e.Table != h.Events[i-1].Table {
			parts = append(parts, &History{Aggregate: e.Table + ":" + h.Aggregate, NotSearched: h.NotSearched})
		}
		last := parts[len(parts)-1]
		last.Events = append(last.Events, e)
	}
	if len(parts) < 2 {
		return []*History{h}
	}
	return parts
}

// Event is one event of a History. Its Explanation has no Message.
type Event struct {
	*Explanation
	Type string
	// CreatedAt is zero if the row is not in its table, or has no time.
	CreatedAt time.Time
	// RowUnknown is set if the row may be in a part of its table that was not searched.
	RowUnknown bool

	row *explaining // nil unless InTable
}

// StateNotSearched is the state of a row whose message may be in a part of the stream that was not searched.
const StateNotSearched = "not_searched"

// Bounds limit the search for an aggregate. The zero value searches everything.
type Bounds struct {
	// Events is how many of an outbox's last events are listed.
	Events int
	// Rows is how many of a table's last rows are read if SQL cannot tell their aggregate.
	Rows int
	// Whole is the most messages of a stream that is read under all subjects.
	Whole uint64
	// Messages is the most messages that are read of a larger stream.
	Messages uint64
}

// DefaultBounds returns bounds within which a search takes a few seconds.
func DefaultBounds() Bounds {
	return Bounds{Events: 1000, Rows: 50_000, Whole: 20_000, Messages: 50_000}
}

// tracing is the work on one History.
type tracing struct {
	src      *source.Source
	outboxes []*source.Outbox // those that are searched, with the published tables
	sql      *pgx.Conn
	conn     *publish.Conn
	typ, id  string
	bounds   Bounds
	out      *History
}

// Aggregate lists the events of the aggregate type/id from the tables, the streams and the parked rows. It writes nothing, and works
// whether or not a bridge is running. Errors are *exitcode.Error. An aggregate without events is not an error, and neither is an outbox
// that cannot be read. inboxes are the URLs of consumers' databases. If the name has several slashes, it is divided at each in turn, until that
// finds events. If it begins with an outbox's name and a colon, only that outbox is searched.
func Aggregate(ctx context.Context, src *source.Source, name string, bounds Bounds, inboxes ...string) (*History, error) {
	outboxes, aggregate := cutTable(src, name)
	if outboxes == nil {
		outboxes = src.All()
	}
	if _, id, _ := strings.Cut(aggregate, "/"); id == "" {
		return nil, &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("explain aggregate %q: not of the form type/id", name), Hint: "write it as order/1001"}
	}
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

	var t *tracing
	var similar []string
	for typ, id := range outboxsql.Readings(aggregate) {
		if strings.Count(typ, "/") > maxTypeSlashes {
			t.out.NotSearched = append(t.out.NotSearched, fmt.Sprintf("aggregate types with more than %d slashes", maxTypeSlashes))
			break
		}
		t = &tracing{src: src, outboxes: outboxes, sql: sql, conn: conn, typ: typ, id: id, bounds: bounds, out: &History{Aggregate: name, Similar: similar}}
		if err := t.trace(ctx); err != nil {
			return nil, errorpolicy.ToExit(err)
		}
		if len(t.out.Events) > 0 {
			t.out.Similar = nil
			break
		}
		t.findSimilar(ctx)
		similar = t.out.Similar
	}
	for _, other := range t.out.Similar {
		t.out.Notes = append(t.out.Notes, "there are events of "+other)
	}

	t.follow(ctx, &consumers.Reader{Source: src, URLs: inboxes})
	return t.out, errorpolicy.ToExit(ctx.Err())
}

// maxTypeSlashes bounds the searches for one name, because each of its slashes may be the one that ends the type.
const maxTypeSlashes = 8

// trace reads the tables, the slot, the parked rows and the streams. Events move in that order, so none slips through.
// A table, bucket or stream that cannot be searched is listed in NotSearched, and is no error.
func (t *tracing) trace(ctx context.Context) error {
	var all []*outboxEvents
	var others []string
	for _, o := range t.outboxes {
		if found := t.readRows(ctx, o); found != nil {
			all = append(all, found)
		} else {
			others = append(others, o.Table.Name+typeOf(o))
		}
	}

	progress, err := t.readProgress(ctx)
	if err != nil {
		return err
	}
	parked, err := parking.List(ctx, t.conn, t.src.Config.Source.Name)
	if err != nil {
		t.notSearched("the parked rows: %v", err)
	} else {
		t.searched("the parked rows")
	}

	passes := map[[2]string]*pass{}
	for _, found := range all {
		p := t.search(ctx, found.outbox, passes)
		found.addMessages(t.src.Config.Source.Name, p.messages)
		found.addParked(parked, t.typ, t.id)
		if err := t.conclude(ctx, found, p, progress); err != nil {
			return err
		}
		t.list(found)
	}

	if len(others) > 0 && len(t.out.Events) == 0 {
		t.notSearched("%s, whose aggregates are of another type", strings.Join(others, ", "))
	}
	return ctx.Err()
}

// typeOf names the type that all aggregates of a published table have, in parentheses after a space. For an outbox it returns "".
func typeOf(o *source.Outbox) string {
	if o.Changes == nil {
		return ""
	}
	return " (type " + o.Changes.Outboxes()[0].EventTable().Collection + ")"
}

// list adds the last events of an outbox to the history.
func (t *tracing) list(found *outboxEvents) {
	events := found.inOrder()
	if most := t.bounds.Events; most > 0 && len(events) > most {
		events = events[len(events)-most:]
		t.out.Bounded = true
		t.out.Notes = append(t.out.Notes, fmt.Sprintf("only the last %d events of %s are listed", most, found.outbox.Table.Name))
	}
	t.out.Events = append(t.out.Events, events...)
}

// follow adds what the consumers have made of each event. It lists the consumers of a stream once.
func (t *tracing) follow(ctx context.Context, r *consumers.Reader) {
	for _, stream := range t.src.Config.Streams {
		var events []*Event
		var messages []consumers.Event
		for _, e := range t.out.Events {
			if m, ok := e.consumed(""); ok && e.Stream == stream.Name {
				events, messages = append(events, e), append(messages, m)
			}
		}
		if len(events) == 0 {
			continue
		}
		fates, unseen := r.Follow(ctx, t.conn, stream.Name, messages)
		for i, e := range events {
			e.Consumers = fates[i]
		}
		for _, u := range unseen {
			if !slices.Contains(t.out.Unseen, u) {
				t.out.Unseen = append(t.out.Unseen, u)
			}
		}
	}
}

func (t *tracing) searched(format string, args ...any) {
	t.out.Searched = append(t.out.Searched, fmt.Sprintf(format, args...))
}

func (t *tracing) notSearched(format string, args ...any) {
	t.out.NotSearched = append(t.out.NotSearched, fmt.Sprintf(format, args...))
}

// AggregateHint says what to run if an id that no row has is meant as something else.
func AggregateHint(id string) string {
	if m, ok := event.ParseMsgID(id); ok && strings.Contains(m.Table, ".") {
		return "if this is a Nats-Msg-Id, use the configuration that has its source and its table; for an aggregate, run: tidegate explain --aggregate " + shquote.Word(id)
	}
	if !strings.Contains(id, "/") {
		id = "TYPE/ID"
	}
	return "for the events of an aggregate, such as an order, run: tidegate explain --aggregate " + shquote.Word(id)
}
