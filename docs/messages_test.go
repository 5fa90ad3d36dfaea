package docs_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twpayne/go-geom"
	"github.com/twpayne/go-geom/encoding/ewkb"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/router"
)

// rows returns the cells of the table on a page that has this header line.
func rows(t *testing.T, name, head string) [][]string {
	t.Helper()
	_, rest, found := strings.Cut(read(t, name), "\n"+head+"\n")
	if !found {
		t.Fatalf("%s has no table %s", name, head)
	}
	var list [][]string
	for i, line := range strings.Split(rest, "\n") {
		if !strings.HasPrefix(line, "|") {
			break
		}
		if i == 0 {
			continue // the separator line
		}
		cells := strings.Split(strings.Trim(line, "|"), "|")
		for c := range cells {
			cells[c] = plain(strings.TrimSpace(cells[c]))
		}
		list = append(list, cells)
	}
	return list
}

// plain returns a cell's value without its code marks.
func plain(cell string) string {
	if cell == "(empty)" {
		return ""
	}
	if len(cell) > 1 && cell[0] == '`' {
		return cell[1 : len(cell)-1]
	}
	return cell
}

func TestTokensAreAsDocumented(t *testing.T) {
	for _, row := range rows(t, "messages.md", "| Value | Token |") {
		if got := string(router.AppendToken(nil, []byte(row[0]))); got != row[1] {
			t.Errorf("%q becomes %q, documented as %q", row[0], got, row[1])
		}
	}
}

func TestHeaderValuesAreAsDocumented(t *testing.T) {
	for _, row := range rows(t, "messages.md", "| Value | In a header |") {
		if got := string(event.AppendHeaderValue(nil, []byte(row[0]))); got != row[1] {
			t.Errorf("%q becomes %q, documented as %q", row[0], got, row[1])
		}
	}
}

func TestPartitionsAreAsDocumented(t *testing.T) {
	for _, row := range rows(t, "messages.md", "| Aggregate id | `{partition:16}` |") {
		m := publish(t, &event.Table{Name: "public.outbox", Kind: event.KindEvent}, "{partition:16}", &event.Event{AggregateID: []byte(row[0])}, nil)
		if m.Subject != row[1] {
			t.Errorf("%q is in partition %s, documented as %s", row[0], m.Subject, row[1])
		}
	}
}

func TestCellTokensAreAsDocumented(t *testing.T) {
	for _, row := range rows(t, "maps.md", "| Cell | Resolution | Tokens |") {
		cell, _ := geometry.ParseCell([]byte(row[0]))
		resolution, err := strconv.Atoi(row[1])
		if err != nil {
			t.Fatal(err)
		}
		if got := string(geometry.AppendCellTokens(nil, cell, resolution)); got != row[2] {
			t.Errorf("%s at %d becomes %s, documented as %s", row[0], resolution, got, row[2])
		}
	}
}

// TestHeadersAreAsDocumented fills in every column that a row can have, and compares the headers and their order with the table.
func TestHeadersAreAsDocumented(t *testing.T) {
	ev := example(t, event.KindEvent, "id", "1", "aggregate_type", "order", "aggregate_id", "4711", "event_type", "OrderPlaced",
		"payload", "", "created_at", "2026-11-30 23:55:56+00", "aggregate_version", "3", "traceparent", "00-00-00-01")
	ev.Late = "initial"
	ev.PayloadNull, ev.Tracestate = true, []byte("a=b")
	var names, documented []string
	for _, h := range publish(t, ev.Table, "outbox.{aggregate_id}", ev, nil).Headers {
		names = append(names, h.Name)
	}
	for _, row := range rows(t, "messages.md", "| Header | Value |") {
		documented = append(documented, row[0])
	}
	if !slices.Equal(names, documented) {
		t.Errorf("headers are %q, documented as %q", names, documented)
	}
	for _, p := range pagesOfThePresent(t) {
		for _, name := range headerPattern.FindAllString(p.text, -1) {
			if !slices.Contains(names, name) && name != event.HeaderMarker {
				t.Errorf("%s: there is no header %s", p.path, name)
			}
		}
	}
}

// TestMessagesOnPagesAreAsPublished builds the messages of the rows in README.md and maps.md, and looks for them on these pages.
func TestMessagesOnPagesAreAsPublished(t *testing.T) {
	order := example(t, event.KindEvent, "id", "0b6e9f0a-3c1d-4f53-9a75-2c4f8f0d7e11", "aggregate_type", "order", "aggregate_id", "4711",
		"event_type", "OrderPaid", "payload", `{"total": 4999}`, "created_at", "2026-11-30 23:55:56.232811+00")
	feature := example(t, event.KindFeature, "id", "0b6e9f0a-3c1d-4f53-9a75-2c4f8f0d7e11", "feature_id", "42", "feature_version", "1",
		"event_type", "created", "schema_version", "2", "created_at", "2026-11-30 23:55:56.232811+00")
	wkb, err := ewkb.Marshal(geom.NewPointFlat(geom.XY, []float64{13.404954, 52.520008}).SetSRID(4326), ewkb.NDR)
	if err != nil {
		t.Fatal(err)
	}
	g := &geometry.Feature{}
	if err := geometry.Encode(g, wkb, geometry.Options{}); err != nil {
		t.Fatal(err)
	}
	g.Version, g.SourceSRID, g.Valid, g.HasValid = []byte("1"), 4326, true, true
	for name, m := range map[string]*event.Message{
		"../README.md": publish(t, order.Table, "outbox.{aggregate_type}.{aggregate_id}", order, nil),
		"maps.md":      publish(t, feature.Table, "geo.{collection}.{event_type}.{h3}", feature, g),
	} {
		var want strings.Builder
		fmt.Fprintf(&want, "subject  %s\n\n", m.Subject)
		for _, h := range m.Headers {
			fmt.Fprintf(&want, "%s: %s\n", h.Name, h.Value)
		}
		fmt.Fprintf(&want, "\n%s", m.Body)
		unbroken := regexp.MustCompile(`,\n"`).ReplaceAllString(read(t, name), `,"`)
		if !strings.Contains(unbroken, want.String()) {
			t.Errorf("%s does not show this message:\n%s", name, want.String())
		}
	}
}

// example returns the event of a row, at the WAL position that these pages show. cells alternates column names and values.
func example(t *testing.T, kind event.Kind, cells ...string) *event.Event {
	t.Helper()
	table := &event.Table{Name: "public.outbox", Kind: kind, Columns: event.DefaultColumns(kind)}
	if kind == event.KindFeature {
		table.Name, table.Collection, table.Columns.RoutingKey = "public.feature_outbox", "features", ""
	}
	var columns []event.Column
	var row decoder.Tuple
	for i := 0; i < len(cells); i += 2 {
		column := event.Column{Name: cells[i], TypeOID: 25}
		switch cells[i] {
		case "id":
			column.TypeOID = 2950
		case "created_at":
			column.TypeOID = 1184
		case "payload":
			column.TypeOID = 3802
		}
		columns = append(columns, column)
		row = append(row, decoder.Value{Kind: decoder.ValueText, Data: []byte(cells[i+1])})
	}
	binding, err := table.BindColumns(columns)
	if err != nil {
		t.Fatal(err)
	}
	ev := &event.Event{}
	if err := binding.Fill(ev, row); err != nil {
		t.Fatal(err)
	}
	ev.Position = event.Position{Timeline: 1, Commit: 0x22D5698}
	ev.CommittedAt = time.Date(2026, 11, 30, 23, 55, 56, 308_855_000, time.UTC)
	return ev
}

func publish(t *testing.T, table *event.Table, subject string, ev *event.Event, g *geometry.Feature) *event.Message {
	t.Helper()
	route, err := router.New(router.Config{Source: "app", Table: table, Subject: subject, H3Resolution: 8})
	if err != nil {
		t.Fatal(err)
	}
	m := &event.Message{}
	if err := route.Fill(m, ev, g); err != nil {
		t.Fatal(err)
	}
	return m
}
