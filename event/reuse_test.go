package event

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestAMappedEventDependsOnlyOnItsOwnRow(t *testing.T) {
	table := minimal(map[string]Field{
		"aggregate_type": {Column: "meta", Path: "type"}, "aggregate_id": {Column: "key"}, "payload": {Column: "c", Path: "v"},
		"version": {Column: "meta", Path: "n"}, "event_type": {Column: "c", Path: "n", Default: new("none")},
	})
	table.Headers, table.Carried = []HeaderField{{"N", Field{Column: "meta", Path: "n"}}}, []string{"key"}
	b, err := table.BindColumns([]Column{{"id", oidInt8}, {"key", oidText}, {"meta", oidText}, {"c", oidText}})
	if err != nil {
		t.Fatal(err)
	}
	rows := map[[3]string]string{
		{"k", `{"type":"a","n":1}`, `{"v":"text","n":2}`}: "true a|k|1|2|text|1|k",
		{sqlNull, `{"type":"b"}`, `{"v":[]}`}:             "true b|all||none|[]||",
		{"k", `{"type":"c"}`, ""}:                         "false c|k||none|||k",
		{"k", "", `{"v":null}`}:                           "false |||none|||k",
	}

	var ev Event
	for earlier := range rows {
		for texts, want := range rows {
			b.Fill(&ev, tupleOf("1", earlier[0], earlier[1], earlier[2]))
			row := tupleOf("2", texts[0], texts[1], texts[2])
			err := b.Fill(&ev, row)
			for _, v := range row {
				clear(v.Data)
			}

			parts := [][]byte{ev.AggregateType, ev.AggregateID, ev.Version, ev.EventType, ev.Payload, ev.HeaderValue(0), ev.Column("key")}
			if got := fmt.Sprintf("%t %s", err == nil, bytes.Join(parts, []byte("|"))); got != want {
				t.Errorf("%q after %q: got %q, want %q", texts, earlier, got, want)
			}
		}
	}
}

func TestEveryPartOfAFeatureOutlastsItsRowAndItsParking(t *testing.T) {
	table := &Table{Kind: KindFeature}
	columns := []Column{{"created_at", oidTimestamptz}, {"previous_place", oidFloat8Array}}
	for name := range strings.FieldsSeq("id feature_id feature_version event_type routing_key schema_version traceparent") {
		columns = append(columns, Column{name, oidText})
	}
	row := tupleOf("1970-01-01 00:00:01+00", "place", "1", "2", "3", "moved", "north", "4", "trace")

	for _, parked := range []bool{false, true} {
		var ev Event
		b, err := table.BindColumns(columns)
		if err := errors.Join(err, b.Fill(&ev, row)); err != nil {
			t.Fatal(err)
		}
		for _, v := range row {
			clear(v.Data)
		}
		if !parked {
			ev.PreviousKey = []byte("south")
		}

		parts := [][]byte{ev.PreviousPlace, ev.Key, ev.AggregateID, ev.Version, ev.EventType, ev.RoutingKey, ev.SchemaVersion, ev.Traceparent, ev.PreviousKey}
		if got := fmt.Sprintf("%s", parts); got != "[place 1@1000000 2 3 moved north 4 trace south]" {
			t.Errorf("parked %t: got %q", parked, got)
		}
		columns, row = ev.Row()
		clear(ev.buf)
	}
}
