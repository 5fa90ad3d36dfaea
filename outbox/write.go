package outbox

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel/trace"
)

// Event is something that happened to an aggregate, such as an order. Events of one aggregate are published in the order in which their
// transactions commit. For rows that are older than the slot, and for a polled table that is not an outbox of `tidegate migrate up`, that
// order is exact only if the writer locks its aggregate first, as an UPDATE of the order's row does.
type Event struct {
	ID            string // a uuid that no other event has; empty: a random one
	AggregateType string // such as "order"
	AggregateID   string // such as the order's number
	Type          string // such as "OrderPaid"

	// Payload is the message's body. A json.RawMessage or []byte must be JSON and is stored as it is. Everything else, also a string,
	// is converted by encoding/json. Nil is an empty body, a tombstone. For other formats, see Outbox.Binary.
	Payload any

	AggregateVersion int64 // lets consumers discard older states; 0: none
	SchemaVersion    int   // of the payload, published as the header Schema-Version; 0: 1

	// Headers are added to the message. Names that begin with Nats- or Tidegate- are reserved. The bridge parks an event with
	// a ce- header if its outbox has the format cloudevents. It leaves out Authorization, Cookie, Proxy-Authorization and Set-Cookie,
	// unless its configuration names them.
	Headers map[string]string
}

// SchemaVersionHeader is the header with the schema version of an event's payload.
const SchemaVersionHeader = "Schema-Version"

// Outbox is a table with the columns of public.outbox. The zero value is public.outbox itself.
type Outbox struct {
	Table string // schema.table, or a table of the transaction's search_path; empty: public.outbox
	// MaxPayload is the max_payload of the NATS server in bytes; 0: 1 MiB, the server's default. A larger message is refused.
	MaxPayload int
	// Binary says that the table's column payload is a bytea. A Payload of type []byte is then stored as it is, in any format, which the
	// event's header Content-Type names. An empty or nil []byte is an empty message, and no tombstone. Other values are stored as JSON.
	Binary bool
}

// Write inserts events into public.outbox, in the given order and in one round trip. tx is the transaction in which the application
// changes its data: a pgx.Tx, a *sql.Tx, a type that embeds one of them, or the *gorm.DB of a transaction.
// The trace context of ctx is stored with the events. Other columns get their defaults, such as a tenant from current_schema().
//
// An event that could never be published is refused before anything is sent to the database. The transaction can then continue.
// A character that the database's encoding lacks makes the transaction fail.
func Write(ctx context.Context, tx any, events ...Event) error {
	return Outbox{}.Write(ctx, tx, events...)
}

// Write inserts events into the table of o, as the function Write does.
func (o Outbox) Write(ctx context.Context, tx any, events ...Event) error {
	t, err := transactionOf(tx)
	if err != nil {
		return fmt.Errorf("write events: %w", err)
	}
	rows := make([]row, len(events))
	for i := range events {
		e := &events[i]
		if rows[i], err = e.tracedRow(ctx, o); err != nil {
			return fmt.Errorf("write event %d of %d (%.100q of %.100s %.100q): %w", i+1, len(events), e.Type, cmp.Or(e.AggregateType, "aggregate"), e.AggregateID, err)
		}
	}
	if len(rows) == 0 {
		return nil
	}
	text, err := json.Marshal(rows)
	if err != nil {
		return fmt.Errorf("write events: %w", err)
	}
	table := cmp.Or(o.Table, "public.outbox")
	payload := "payload::jsonb"
	if o.Binary {
		payload = "decode(payload, 'base64')"
	}
	statement := strings.NewReplacer("{table}", quote(table), "{payload}", payload).Replace(insert)
	if err := t.exec(ctx, statement, text, orNull(traceparent(ctx))); err != nil {
		return fmt.Errorf("write events to %s: %w", table, err)
	}
	return nil
}

// insert is the same for any number of events, so drivers prepare it once.
const insert = `INSERT INTO {table} (id, aggregate_type, aggregate_id, event_type, aggregate_version, payload, headers, traceparent)
SELECT coalesce(id, gen_random_uuid()), aggregate_type, aggregate_id, event_type, aggregate_version, {payload}, headers, $2
  FROM ROWS FROM (json_to_recordset(convert_from($1, 'UTF8')::json)
                  AS (id uuid, aggregate_type text, aggregate_id text, event_type text, aggregate_version bigint, payload text, headers jsonb)) WITH ORDINALITY AS e
 ORDER BY ordinality`

// row is an event as insert reads it.
type row struct {
	ID               string            `json:"id,omitempty"`
	AggregateType    string            `json:"aggregate_type"`
	AggregateID      string            `json:"aggregate_id"`
	Type             string            `json:"event_type"`
	AggregateVersion int64             `json:"aggregate_version,omitempty"`
	Payload          *string           `json:"payload"` // base64, or JSON in a string, because a bare null would become SQL NULL
	Headers          map[string]string `json:"headers"`
}

// row returns the event's row in o, or why it could not be published.
func (e *Event) row(o Outbox) (row, error) {
	r := row{ID: e.ID, AggregateType: e.AggregateType, AggregateID: e.AggregateID, Type: e.Type, AggregateVersion: e.AggregateVersion}
	r.Headers = map[string]string{SchemaVersionHeader: strconv.Itoa(cmp.Or(e.SchemaVersion, 1))}
	maps.Copy(r.Headers, e.Headers)
	text, size, err := e.encode(o, r.Headers)
	if err != nil {
		return r, err
	}
	if e.Payload != nil {
		r.Payload = &text
	}
	if err := e.check(size, cmp.Or(o.MaxPayload, 1<<20)); err != nil {
		return r, err
	}
	return r, checkColumn(r.Headers)
}

// encode returns the payload as insert reads it for o, and the size of the message's body. It may add the content type to headers.
func (e *Event) encode(o Outbox, headers map[string]string) (text string, size int, err error) {
	if o.Binary {
		payload, err := e.binaryPayload(headers)
		return base64.StdEncoding.EncodeToString(payload), len(payload), err
	}
	payload, err := e.payload()
	if err != nil {
		return "", 0, err
	}
	size, err = checkPayload(payload)
	return string(payload), size, err
}

// tracedRow is row with the tracestate of ctx as a header, unless the event has a trace context of its own or no room for it.
func (e *Event) tracedRow(ctx context.Context, o Outbox) (row, error) {
	span := trace.SpanContextFromContext(ctx)
	if !span.IsValid() || span.TraceState().Len() == 0 {
		return e.row(o)
	}
	traced := *e
	traced.Headers = map[string]string{"tracestate": span.TraceState().String()}
	for name, value := range e.Headers {
		if strings.EqualFold(name, "traceparent") || strings.EqualFold(name, "tracestate") {
			return e.row(o)
		}
		traced.Headers[name] = value
	}
	if r, err := traced.row(o); err == nil {
		return r, nil
	}
	return e.row(o)
}

// payload returns the payload as JSON, or nil if there is none.
func (e *Event) payload() (text []byte, err error) {
	switch p := e.Payload.(type) {
	case nil:
		return nil, nil
	case json.RawMessage:
		text = p
	case []byte:
		text = p
	default:
		if text, err = json.Marshal(p); err != nil {
			return nil, fmt.Errorf("convert the payload to JSON: %w", err)
		}
	}
	if len(text) == 0 {
		return nil, errors.New("the payload is empty: use nil for an event without one")
	}
	return text, nil
}

// traceparent returns the trace context of ctx in the form of the W3C, or "" if it has none.
func traceparent(ctx context.Context) string {
	span := trace.SpanContextFromContext(ctx)
	if !span.IsValid() {
		return ""
	}
	return "00-" + span.TraceID().String() + "-" + span.SpanID().String() + "-" + span.TraceFlags().String()
}
