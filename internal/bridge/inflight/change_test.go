package inflight

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
)

// piers is a published table with the columns secret, id, name and geom. It has no server.
type piers struct {
	outbox  *source.Outbox
	reader  *changes.Reader
	builder Builder
	pool    Pool
}

func newPiers(tb testing.TB, layer, described bool) *piers {
	tb.Helper()
	cfg := &config.Config{Tables: []config.Table{{Table: "public.piers", Collection: "piers", H3Resolution: 1}}}
	cfg.Source.Name, cfg.Postgres.URL = "app", "host="+tb.TempDir()
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	noError(tb, err)
	shape := &changes.Shape{
		Columns: []changes.Column{{Name: "id", Type: pgjson.Type{Kind: pgjson.Number}}, {Name: "name"}},
		Key:     []int{0}, Published: []int{1}, Geometry: -1, Full: true,
	}
	if layer {
		shape.Columns, shape.Geometry = append(shape.Columns, changes.Column{Name: "geom"}), 2
	}
	p := &piers{outbox: src.Tables[0]}
	if described {
		noError(tb, src.SetShape(p.outbox, shape))
	}
	p.reader, err = shape.Bind(&decoder.Relation{Columns: []decoder.Column{{Name: "secret"}, {Name: "id", Key: true}, {Name: "name"}, {Name: "geom"}}})
	noError(tb, err)
	l, err := src.NewLookup(1 << 20)
	noError(tb, err)
	p.builder.LookUp = func(ctx context.Context, rows []*lookup.Row) (int, error) { return l.Next(ctx, rows, 1<<20) }
	return p
}

func noError(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// pierChange parses a kind, the kind of the old row, and rows such as "1 a berlin", in which - is NULL and ~ unchanged.
func pierChange(kinds, old, now string) *decoder.Message {
	tuple := func(text string) (row decoder.Tuple) {
		for word := range strings.FieldsSeq(text) {
			v := decoder.Value{Kind: decoder.ValueText, Data: []byte(word)}
			if kind, ok := map[string]decoder.ValueKind{"-": decoder.ValueNull, "~": decoder.ValueUnchanged}[word]; ok {
				v = decoder.Value{Kind: kind}
			} else if point, ok := map[string][2]float64{"berlin": {13.4, 52.5}, "zero": {}}[word]; ok {
				raw, _ := binary.Append(nil, binary.LittleEndian, point)
				v.Data = fmt.Appendf(nil, "0101000020E6100000%X", raw)
			}
			row = append(row, v)
		}
		return row
	}
	return &decoder.Message{Kind: decoder.Kind(kinds[0]), OldKind: decoder.OldKind((kinds + "\x00")[1]), Old: tuple("old " + old), New: tuple("new " + now)}
}

var pierOrigin = Origin{Position: event.Position{Timeline: 1, Commit: 2}, CommittedAt: time.Unix(0, 0), XID: 7}

func (p *piers) build(t *testing.T, rec Record) (r *Row, messages []event.Message) {
	t.Helper()
	r = p.pool.Row(rec)
	noError(t, p.builder.Build(t.Context(), []*Row{r}))
	noError(t, r.Unpublishable)
	if r.Pub.First != nil {
		messages = append(messages, *r.Pub.First)
	}
	return r, append(messages, r.Pub.Msg)
}

func TestChangesGiveTheSameMessagesAtOnceAndParkedWithoutTheirTable(t *testing.T) {
	for _, c := range []struct{ kinds, old, now, subjects, body string }{
		{"I", "", "1 - -", "table.piers.created.1", `{"action":"created","key":{"id":1},"properties":{"name":null}}`},
		{"UO", "1 a -", "1 b -", "table.piers.changed.1", `"properties":{"name":"b"},"previous":{"properties":{"name":"a"}}}`},
		{"UO", "1 a -", "1 ~ zero", "", ""},
		{"U", "", "1 ~ -", "", ""},
		{"U", "", "1 - -", "table.piers.changed.1", `"properties":{"name":null}}`},
		{"UK", "1 - -", "~ b -", "table.piers.changed.1", `"properties":{"name":"b"}}`},
		{"UK", "1 - -", "2 ~ -", "table.piers.removed.1 table.piers.created.2", `"properties":{},"unchanged":["name"]}`},
		{"DK", "1 - -", "", "table.piers.removed.1", `{"action":"removed","key":{"id":1},"properties":null}`},
		{"T", "", "", "table.piers.truncated.$all", `{"action":"truncated"}`},
		{"T", "", "", "geo.piers.truncated.$all.$all", `{"action":"truncated"}`},
		{"I", "", "1 a berlin", "geo.piers.created.15.4", `"occurred_at":"1970-01-01T00:00:00.000000Z","key":{"id":1},"properties":{"name":"a"}}`},
		{"UO", "1 a berlin", "1 b ~", "geo.piers.changed.15.4", `"previous":{"properties":{"name":"a"}}}`},
		{"UO", "1 a zero", "1 ~ berlin", "geo.piers.changed.58.5 geo.piers.changed.15.4", `[0,0]},"properties":{"name":"a"}}}`},
		{"UO", "1 a berlin", "1 a -", "geo.piers.changed.15.4 geo.piers.changed.x.x", `"geometry_status":"null"`},
		{"UO", "1 a berlin", "2 ~ zero", "geo.piers.removed.15.4 geo.piers.created.58.5", `"properties":{"name":"a"}}`},
		{"DO", "1 a -", "", "geo.piers.removed.x.x", `"geometry_status":"missing"`},
		{"DK", "1 - -", "", "geo.piers.removed.$all.$all", `"feature_id":"1"`},
		{"U", "", "1 a berlin", "geo.piers.changed.$all.$all geo.piers.changed.15.4", `"geometry_status":"ok"`},
	} {
		p, dropped := newPiers(t, strings.HasPrefix(c.subjects, "geo"), true), newPiers(t, false, false)
		subjects, body := []string{}, ""
		for _, change := range p.reader.Read(pierChange(c.kinds, c.old, c.now)) {
			r, messages := p.build(t, ChangeRecord(p.outbox, change, pierOrigin))
			for _, m := range messages {
				subjects, body = append(subjects, m.Subject), string(m.Body)
			}
			columns, values := r.Content()
			binding, err := dropped.outbox.Table.BindColumns(columns)
			noError(t, err)
			released, again := dropped.build(t, Record{Outbox: dropped.outbox, Binding: binding, Values: values, Origin: pierOrigin})
			if !reflect.DeepEqual(messages, again) {
				t.Errorf("%v: released as %s, want %s", c, again, messages)
			}
			marked := slices.Contains(r.Pub.Msg.Headers, event.Header{Name: event.HeaderMarker, Value: "truncated"})
			if marked != (c.kinds == "T") || marked != released.IsMarker() || change.NeedsCopy != strings.Contains(body, "unchanged") {
				t.Errorf("%v: marked %t, marker %t, needs a copy %t", c, marked, released.IsMarker(), change.NeedsCopy)
			}
		}
		if strings.Join(subjects, " ") != c.subjects || !strings.Contains(body, c.body) {
			t.Errorf("%v: got %s with %s", c, subjects, body)
		}
	}
}

func TestCopiedRowsAndTheirFrameHaveDistinctIDs(t *testing.T) {
	p := newPiers(t, false, true)
	row := p.reader.Read(pierChange("I", "", "snapshot_end a -"))[0]
	row.Action = changes.Existing
	for want, c := range map[string]changes.Change{"key:snapshot_end": row, "snapshot_end": {Action: changes.SnapshotEnd}} {
		if _, m := p.build(t, ChangeRecord(p.outbox, c, Origin{Run: "r"})); m[0].ID != "app/public.piers/"+want+";replay=r" {
			t.Errorf("id %s, want that of %s", m[0].ID, want)
		}
	}
}

func TestRowKeepsItsGeometryOnceTheLimitIsRaised(t *testing.T) {
	p := newPiers(t, true, true)
	p.builder.MaxPayload = 1 << 20
	p.builder.ReadLimits = func(_ context.Context, known Limits) Limits { return Limits{known.Stream, 2 << 20} }
	r := p.pool.Row(ChangeRecord(p.outbox, p.reader.Read(pierChange("I", "", "1 "+strings.Repeat("a", 1<<20)+" berlin"))[0], pierOrigin))
	r.Pub.Stream = &publish.Stream{Subjects: []string{"geo.>"}}
	noError(t, p.builder.Build(t.Context(), []*Row{r}))
	if body := string(r.Pub.Msg.Body); r.Unpublishable != nil || !strings.Contains(body, `"geometry_status":"ok"`) {
		t.Errorf("%v: %.300s", r.Unpublishable, body)
	}
}

func TestNoGeometryIsOmittedForALimitThatWasRaised(t *testing.T) {
	for limit, want := range map[int]error{10_000: nil, -1: ErrStreamChanged} {
		p := newPiers(t, true, true)
		p.builder.MaxPayload = 1 << 20
		p.builder.LookUp = func(_ context.Context, rows []*lookup.Row) (int, error) {
			rows[0].Feature.Status = geometry.StatusOmittedTooLarge
			return len(rows), nil
		}
		p.builder.ReadLimits = func(_ context.Context, known Limits) Limits {
			return Limits{&publish.Stream{MaxMsgSize: limit}, known.MaxPayload}
		}

		r := p.pool.Row(ChangeRecord(p.outbox, p.reader.Read(pierChange("I", "", "1 a berlin"))[0], pierOrigin))
		r.Pub.Stream = &publish.Stream{Subjects: []string{"geo.>"}, MaxMsgSize: 10_000}
		if err := p.builder.Build(t.Context(), []*Row{r}); !errors.Is(err, want) {
			t.Errorf("with max_msg_size %d: got %v, want %v", limit, err, want)
		}
	}
}

func BenchmarkChange(b *testing.B) {
	for _, layer := range []bool{false, true} {
		b.Run(fmt.Sprint("layer=", layer), func(b *testing.B) {
			p, m, rows := newPiers(b, layer, true), pierChange("UO", "1 a berlin", "1 "+strings.Repeat("b", 300)+" ~"), []*Row{nil}
			b.ReportAllocs()
			for b.Loop() {
				rows[0] = p.pool.Row(ChangeRecord(p.outbox, p.reader.Read(m)[0], pierOrigin))
				if err := p.builder.Build(b.Context(), rows); err != nil {
					b.Fatal(err)
				}
				p.pool.Put(rows[0])
			}
		})
	}
}
