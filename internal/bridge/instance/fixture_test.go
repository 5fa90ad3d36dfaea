package instance

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// twoStreams returns the resources of two outboxes with a stream each, and of a published table. They have no PostgreSQL.
func twoStreams(t *testing.T, natsURL string) *Resources {
	t.Helper()
	text := fmt.Sprintf(`
source: {name: app}
postgres: {url: "host=%s"}
nats: {url: %q}
streams: [{name: A}, {name: B}]
outboxes: [{table: public.a, kind: event, stream: A, subject: "a.{event_type}"}, {table: public.b, kind: event, stream: B, subject: "b.{event_type}"}]
tables: [{table: public.piers, columns: [id], stream: A}]`, t.TempDir(), natsURL)
	cfg, _, err := config.Load(config.Options{File: "text", Text: text, Environ: []string{}})
	noError(t, err)
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	noError(t, err)
	return NewResources(src)
}

// unconnected is twoStreams without NATS.
func unconnected(t *testing.T) *Resources {
	t.Helper()
	r := twoStreams(t, "nats://127.0.0.1:1")
	for _, o := range r.Source.All() {
		o.Stream = &publish.Stream{Subjects: []string{">"}}
	}
	return r
}

func textRow(text string) (row decoder.Tuple) {
	for word := range strings.FieldsSeq(text) {
		row = append(row, decoder.Value{Kind: decoder.ValueText, Data: []byte(word)})
	}
	return row
}

func committedAt(commit decoder.LSN) inflight.Origin {
	return inflight.Origin{Position: event.Position{Timeline: 1, Commit: commit}, CommittedAt: time.Unix(int64(commit), 0)}
}

// outboxRow returns a row from the slot whose key has no time. text has its id, its aggregate's type and id, and its payload.
func outboxRow(t *testing.T, o *source.Outbox, commit decoder.LSN, text string) *inflight.Row {
	t.Helper()
	columns := []event.Column{{Name: "created_at", TypeOID: pgtype.TimestamptzOID}}
	for _, name := range []string{"id", "aggregate_type", "aggregate_id", "payload", "event_type"} {
		columns = append(columns, event.Column{Name: name, TypeOID: pgtype.TextOID})
	}
	binding, err := o.Table.BindColumns(columns)
	noError(t, err)
	r := new(inflight.Pool).Row(inflight.Record{Outbox: o, Binding: binding, Values: textRow("infinity " + text + " made"), Origin: committedAt(commit)})
	noError(t, r.Unpublishable)
	return r
}

func newPreparer(r *Resources) *Preparer { return r.NewPreparer(inflight.NewBudget(1<<30), nil, 1<<20) }

// prepare passes rows to a Preparer, with a milestone before each.
func prepare(t *testing.T, p *Preparer, rows ...*inflight.Row) {
	t.Helper()
	var items []inflight.Item
	for _, r := range rows {
		items = append(items, inflight.Item{Milestone: 1}, inflight.Item{Row: r})
	}
	for len(items) > 0 {
		n, err := p.Prepare(t.Context(), items)
		noError(t, err)
		items = items[n:]
	}
}

func headerOf(m *event.Message) nats.Header {
	header := nats.Header{}
	for _, h := range m.Headers {
		header.Add(h.Name, h.Value)
	}
	return header
}
