package bucket

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// textRow returns a row of text columns. "NULL" stands for NULL.
func textRow(columns string, values ...string) *parking.Content {
	c := &parking.Content{}
	for i, name := range strings.Fields(columns) {
		value := decoder.Value{Kind: decoder.ValueText, Data: []byte(values[i])}
		if values[i] == "NULL" {
			value = decoder.Value{Kind: decoder.ValueNull}
		}
		c.Columns = append(c.Columns, event.Column{Name: name, TypeOID: pgtype.TextOID})
		c.Values = append(c.Values, value)
	}
	return c
}

func TestParkedValuesReplaceThoseOfTheTable(t *testing.T) {
	retyped := textRow("b", "old")
	retyped.Columns[0].TypeOID = pgtype.JSONBOID
	for name, c := range map[string]struct {
		parked  *parking.Content
		want    []string
		sameRow bool
	}{
		"equal values in another order": {textRow("c b", "", "2"), []string{"1", "2", ""}, true},
		"one value was updated":         {textRow("b c", "old", ""), []string{"1", "old", ""}, false},
		"NULL is not empty":             {textRow("a c", "1", "NULL"), []string{"1", "2", "NULL"}, false},
		"no common column":              {textRow("d", "1"), []string{"1", "2", ""}, false},
		"another type":                  {retyped, []string{"1", "2", ""}, false},
	} {
		table := textRow("a b c", "1", "2", "")
		sameRow := restore(table.Columns, table.Values, c.parked)
		if sameRow != c.sameRow || !reflect.DeepEqual(table, textRow("a b c", c.want...)) {
			t.Errorf("%s: got %+v, the same row: %v", name, table.Values, sameRow)
		}
	}
}

func TestARowThatReusesAnIDIsNotTheParkedOne(t *testing.T) {
	const committed = 100 // microseconds
	for name, c := range map[string]struct {
		parked, found int64
		want          bool
	}{
		"the same time":            {committed, committed, true},
		"another time":             {committed, committed - 1, false},
		"created by the commit":    {event.Undated, committed, true},
		"created after the commit": {event.Undated, committed + 1, false},
	} {
		id := []byte("7")
		found := &event.Event{ID: id, Key: event.AppendKey(nil, id, c.found), CreatedAt: time.UnixMicro(c.found)}
		parked := &parking.Row{Key: string(event.AppendKey(nil, id, c.parked)), Content: parking.Content{CommittedAt: time.UnixMicro(committed)}}
		if got := isOf(found, parked); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestAValueThatMayHaveHadAnotherTypeIsJudgedByItsTable(t *testing.T) {
	table := &event.Table{Only: map[string][]string{"b": {"x"}, "c": {"x"}}}
	for value, want := range map[string]bool{
		"t": true, "f": true, "ab ": true, "-1.50": true, "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11": true, "order": false, "7": false,
	} {
		if got := mayHaveLostType(table, textRow("a b c", "t", "x", value)); got != want {
			t.Errorf("%q: got %v", value, got)
		}
	}
}

func TestHowAParkedRowIsPublished(t *testing.T) {
	const columns = "id aggregate_type aggregate_id event_type payload created_at"
	content := textRow(columns, "7", "order", "a", "placed", "{}", "2000-01-01 00:00:00+00")
	content.Columns[5].TypeOID = pgtype.TimestamptzOID
	content.CommittedAt = time.Unix(5, 0)
	outbox := &source.Outbox{Table: &event.Table{Name: "public.outbox", Kind: event.KindEvent}, TableQueueKey: "table"}
	reader := &Reader{res: &instance.Resources{Source: &source.Source{Outboxes: []*source.Outbox{outbox}}}}
	own := parking.AggregateOf(event.AggregateKey(nil, "public.outbox", []byte("order"), []byte("a")))

	for name, c := range map[string]struct {
		row     parking.Row
		late    string
		missing bool
	}{
		"its aggregate has waited":       {parking.Row{Late: event.LateParked, Aggregate: own}, event.LateParked, false},
		"its table has waited":           {parking.Row{Late: event.LateParked, Aggregate: "table"}, event.LateParked, false},
		"nothing has waited":             {parking.Row{Late: event.LateParked}, event.LateRepair, false},
		"another aggregate has waited":   {parking.Row{Late: event.LateParked, Aggregate: "other"}, event.LateRepair, false},
		"a command has found it missing": {parking.Row{Late: event.LateRepair, Aggregate: own}, event.LateRepair, true},
		"the slot has sent it late":      {parking.Row{Late: event.LateRepair, Position: event.Position{Timeline: 1, Commit: 1}}, event.LateRepair, false},
		"it is delivered again":          {parking.Row{Late: event.LateReplay, Run: "r"}, event.LateReplay, false},
	} {
		c.row.Table, c.row.Content = "public.outbox", *content
		r, err := reader.Parked(t.Context(), &c.row)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if r.Event.Late != c.late || r.Pub.Missing != c.missing {
			t.Errorf("%s: late %q, missing %v", name, r.Event.Late, r.Pub.Missing)
		}
		if r.Event.Run != c.row.Run || r.Event.Position != c.row.Position || !r.Event.CommittedAt.Equal(content.CommittedAt) {
			t.Errorf("%s: its origin has changed: %+v", name, r.Event)
		}
	}
}
