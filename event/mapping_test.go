package event

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
)

const sqlNull = "NULL"

func tupleOf(values ...string) (row decoder.Tuple) {
	for _, v := range values {
		value := decoder.Value{Kind: decoder.ValueText, Data: []byte(v)}
		if v == sqlNull {
			value = decoder.Value{Kind: decoder.ValueNull}
		}
		row = append(row, value)
	}
	return row
}

func minimal(fields map[string]Field) *Table {
	return &Table{Name: "app.messages", Kind: KindEvent, Columns: Columns{ID: "id", Payload: "c"}, Fields: fields}
}

// fillMapped reads a row with an id and a column c. It checks that Row has the original values, and that they give the same event.
func fillMapped(t *testing.T, table *Table, oid uint32, value string) (*Event, error) {
	t.Helper()
	columns, row := []Column{{"id", oidInt8}, {"c", oid}}, tupleOf("7", value)
	var events [2]Event
	var failed error
	for i := range events {
		b, err := table.BindColumns(columns)
		if err != nil {
			return nil, err
		}
		ev := &events[i]
		failed = b.Fill(ev, row)
		columns, row = ev.Row()
		if got := row[slices.Index(columns, Column{"c", oid})]; !reflect.DeepEqual(got, tupleOf(value)[0]) {
			t.Errorf("%.80s is stored as %.80s", value, got.Data)
		}
		ev.from = nil
	}
	if !reflect.DeepEqual(events[0], events[1]) {
		t.Errorf("%.80s: the stored row gives another event", value)
	}
	return &events[0], failed
}

func TestFieldGivesAValueOrAReason(t *testing.T) {
	for _, c := range []struct {
		Field
		doc, want, reason string
	}{
		{Field{Path: "a.event-type"}, `{"a":{"event-type":"x\\\u00e4"}}`, `x\ä`, ""},
		{Field{Path: `"a.b"[1]`}, `{"a.b":[0,12345678901234567890.10]}`, "12345678901234567890.10", ""},
		{Field{Path: "a"}, `{"a":1,"a":true}`, "true", ""},
		{Field{Path: "a"}, `{"a":""}`, "", ""},
		{Field{Path: "a.b"}, `{"a":{"b":1},"a":2}`, "", "path a.b: the member is missing"},
		{Field{Path: "a"}, `{"a":null}`, "", "path a: must not be null"},
		{Field{Path: "a"}, `{"a":[]}`, "", "path a: an object or array"},
		{Field{Path: "a"}, ``, "", "path a: the member is missing"},
		{Field{Path: "a"}, strings.Repeat("[", 20_000), "", "path a: invalid JSON at byte 20001"},
		{Field{Path: "a"}, `{"x":` + deepJSON + `,"a":1}`, "1", ""},
		{Field{Path: "a", Default: new("d")}, `{"a":1,`, "", "path a: invalid JSON at byte 8"},
		{Field{Path: "a", Default: new("d")}, `{}`, "d", ""},
		{Field{Default: new("")}, sqlNull, "", ""},
		{Field{}, sqlNull, "all", ""},
		{Field{Before: "-"}, "order-47-11", "order", ""},
		{Field{Before: "-"}, "order", "order", ""},
		{Field{After: "-"}, "order-47-11", "47-11", ""},
		{Field{After: "-"}, "order", "", `the separator "-" is missing`},
	} {
		c.Column = "c"
		docs := map[uint32]string{oidText: c.doc}
		if c.Path != "" {
			docs[oidBytea] = fmt.Sprintf(`\x%x`, c.doc)
		}
		for oid, doc := range docs {
			ev, err := fillMapped(t, minimal(map[string]Field{"aggregate_id": c.Field}), oid, doc)
			if bad := c.reason != ""; string(ev.AggregateID) != c.want || bad != (ev.AggregateID == nil) || bad != (err != nil) ||
				bad && !strings.HasPrefix(err.Error(), "publish row 7 of app.messages: column c: "+c.reason) {
				t.Errorf("%+v of %.80s: %q, %v", c.Field, doc, ev.AggregateID, err)
			}
		}
	}
}

// deepJSON is nested deeper than encoding/json reads.
var deepJSON = strings.Repeat(`[{"k":`, 5001) + "0" + strings.Repeat("}]", 5001)

func TestPayloadFromAMemberOrSeveralColumns(t *testing.T) {
	member, both := Field{Column: "c", Path: "v"}, Field{Columns: []string{"id", "c"}}
	for _, c := range []struct {
		Field
		oid                    uint32
		doc, want, contentType string
	}{
		{member, oidText, `{"v":"` + strings.ReplaceAll(deepJSON, `"`, `\"`) + `"}`, deepJSON, jsonType},
		{member, oidText, `{"v": { "b":1.0, "a":"\u00e4" } }`, `{ "b":1.0, "a":"\u00e4" }`, jsonType},
		{member, oidJSON, `{"v":"{\"a\":1}"}`, `{"a":1}`, jsonType},
		{member, oidJSONB, `{"v":"{hi"}`, `{hi`, textType},
		{member, oidText, `{"v":null}`, "", jsonType},
		{member, oidText, sqlNull, "", jsonType},
		{both, oidJSON, `[1]`, `{"id":7,"c":[1]}`, jsonType},
		{both, oidText, `"`, `{"id":7,"c":"\""}`, jsonType},
		{both, oidBool, `f`, `{"id":7,"c":false}`, jsonType},
		{both, oidNumeric, `NaN`, `{"id":7,"c":"NaN"}`, jsonType},
		{both, oidBytea, `\xff`, `{"id":7,"c":"\\xff"}`, jsonType},
		{both, oidJSON, sqlNull, `{"id":7,"c":null}`, jsonType},
	} {
		ev, err := fillMapped(t, minimal(map[string]Field{"payload": c.Field}), c.oid, c.doc)
		if err != nil || string(ev.Payload) != c.want || ev.ContentType != c.contentType || ev.PayloadNull != (c.want == "") {
			t.Errorf("%s: %q as %s, %v", c.doc, ev.Payload, ev.ContentType, err)
		}
	}
}

func TestHeadersAndUnmappedParts(t *testing.T) {
	table := minimal(nil)
	table.Columns.Headers, table.Carried = "c", []string{"id"}
	table.Headers = []HeaderField{{"A", Field{Value: "a"}}, {"B", Field{Column: "c", Path: "b"}}}
	ev, err := fillMapped(t, table, oidBytea, `\x7b7d`)
	got := fmt.Sprintf("%s", [][]byte{ev.AggregateType, ev.AggregateID, ev.EventType, ev.Headers, ev.Column("id"), ev.HeaderValue(0)})
	if err != nil || got != "[messages all event {} 7 a]" || ev.HeaderValue(1) != nil {
		t.Errorf("%s, %q, %v", got, ev.HeaderValue(1), err)
	}
}

func TestFieldNamesTheAggregateOfNull(t *testing.T) {
	b, err := minimal(map[string]Field{"aggregate_id": {Column: "c"}}).BindColumns([]Column{{"id", oidInt8}, {"c", oidText}})
	if got := b.Field("aggregate_id"); err != nil || !reflect.DeepEqual(got, Field{Column: "c", Default: new("all")}) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestOptionalColumnIsRequiredOncePinned(t *testing.T) {
	table := &Table{Name: "a.b", Kind: KindEvent, Optional: []string{"aggregate_type", "aggregate_id", "event_type", "created_at"}}
	columns := []Column{{"id", oidInt8}, {"payload", oidText}, {"aggregate_id", oidText}}
	b, err := table.BindColumns(columns)
	if err != nil {
		t.Fatal(err)
	}
	b.Pin()
	if _, err := table.BindColumns(columns[:2]); err == nil || !strings.Contains(err.Error(), "aggregate_id: missing") {
		t.Error(err)
	}
}

func TestCreatedAtInMilliseconds(t *testing.T) {
	table := minimal(nil)
	table.Columns.CreatedAt = "c"
	if ev, err := fillMapped(t, table, oidInt8, "1768471201001"); err != nil || ev.CreatedAt.UnixMilli() != 1768471201001 || string(ev.Key) != "7@1768471201001000" {
		t.Errorf("%+v, %v", ev, err)
	}
	if _, err := fillMapped(t, table, oidInt8, "1768471201001000"); err == nil {
		t.Error("microseconds are accepted")
	}
}

func TestTraceContextInJavaProperties(t *testing.T) {
	table := minimal(map[string]Field{"payload": {Value: "x"}})
	table.Columns.Traceparent = "c"
	for text, want := range map[string]string{"#date\ntracestate=a\\=1\ntraceparent=00-1\n": "00-1 a=1", "#date\n": " ", "Root=1": "Root=1 "} {
		if ev, err := fillMapped(t, table, oidVarchar, text); err != nil || string(ev.Traceparent)+" "+string(ev.Tracestate) != want {
			t.Errorf("%q: %+v, %v", text, ev, err)
		}
	}
}

func TestOnlyComparesByType(t *testing.T) {
	for _, c := range []struct {
		oid                uint32
		value, same, other string // same is "" if the value is refused
	}{
		{oidText, "a", "a", "a "},
		{oidBpchar, "a", "a  ", "A  "},
		{oidBool, "False", "f", "t"},
		{oidInt2, "+010", "10", "1"},
		{oidNumeric, "10.0", "10.00", "100"},
		{oidUUID, "C1F0A6DE5B0E4C579D11000000000001", "c1f0a6de-5b0e-4c57-9d11-000000000001", "c1f0a6de-5b0e-4c57-9d11-000000000002"},
		{oidFirstOfUsers, "NEW", "NEW", "new"},
		{oidNumeric, "-1.50", "-1.5", "1.5"},
		{oidInt8, "-0", "0", "10"},
		{oidBool, "on", "t", "f"},
		{oidVarchar, "a", "a", "a "},
		{oidInt4, "1.5", "", ""},
		{oidBool, "maybe", "", ""},
		{oidTimestamp, "2026-01-01", "", ""},
	} {
		table := minimal(nil)
		table.Only = map[string][]string{"k": {c.value}}
		b, err := table.BindColumns([]Column{{"id", oidInt8}, {"c", oidText}, {"k", c.oid}})
		selects := func(v string) bool { return b.Selects(tupleOf("1", "", v)) }
		if refused := c.same == ""; refused != (err != nil) || !selects(c.same) || selects(c.other) != refused || selects(sqlNull) != refused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestOnlySelectsNullOfAnyType(t *testing.T) {
	table := minimal(nil)
	table.Only = map[string][]string{"dead_at": {Null}, "n": {Null, "0"}}
	b, err := table.BindColumns([]Column{{"id", oidInt8}, {"c", oidText}, {"dead_at", oidTimestamp}, {"n", oidInt4}})
	if err != nil {
		t.Fatal(err)
	}
	for row, want := range map[[2]string]bool{{sqlNull, sqlNull}: true, {sqlNull, "0"}: true, {sqlNull, "1"}: false, {"2026-01-01 00:00:00", "0"}: false} {
		if got := b.Selects(tupleOf("1", "", row[0], row[1])); got != want {
			t.Errorf("%q is selected: %t", row, got)
		}
	}
}

// fillTwoPaths returns a function that reads a row with 500 bytes of JSON.
func fillTwoPaths(tb testing.TB) func() {
	tb.Helper()
	b, err := minimal(map[string]Field{"aggregate_id": {Column: "c", Path: "order.id"}, "event_type": {Column: "c", Path: "type"}}).
		BindColumns([]Column{{"id", oidInt8}, {"c", oidJSONB}})
	row := tupleOf("1", `{"order": {"items": [`+strings.Repeat(`{"sku": "A-1000-blue", "price": 49.99, "count": 2}, `, 9)+`0], "id": 4711}, "type": "Placed"}`)
	var ev Event
	return func() {
		if err != nil || b.Fill(&ev, row) != nil || string(ev.AggregateID) != "4711" {
			tb.Fatalf("%+v, %v", ev, err)
		}
	}
}

func TestPathsAllocateNothing(t *testing.T) {
	if n := testing.AllocsPerRun(100, fillTwoPaths(t)); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkFillWithTwoPaths(b *testing.B) {
	fill := fillTwoPaths(b)
	for b.Loop() {
		fill()
	}
}

func TestContradictoryFieldIsRefused(t *testing.T) {
	for reason, f := range map[string]Field{
		"needs a column or a value": {},
		"more than one of":          {Column: "c", Value: "v"},
		"without column":            {Value: "v", Path: "a"},
		"both before and after":     {Column: "c", Before: "-", After: "-"},
		"other than base64":         {Column: "c", Decode: "hex"},
		"empty or repeated name":    {Columns: []string{"a", "b", "a"}},
		"cannot be read at":         {Column: "c", Path: "a[b"},
		"not a JSON string":         {Column: "c", Path: `"\x"`},
	} {
		err := f.Validate()
		if err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%+v: got %v, want %s", f, err, reason)
		}
	}
}

func TestBindingNamesEachColumnThatItReadsOnce(t *testing.T) {
	table := minimal(map[string]Field{"aggregate_id": {Column: "key", After: "-"}, "event_type": {Column: "c", Path: "type"}})
	for idType, unique := range map[uint32]bool{oidInt8: false, oidUUID: true} {
		b, err := table.BindColumns([]Column{{"id", idType}, {"c", oidJSONB}, {"key", oidText}, {"unused", oidText}})
		if err != nil {
			t.Fatal(err)
		}
		mapped := slices.Sorted(slices.Values(b.Mapped()))
		if !slices.Equal(mapped, []string{"c", "id", "key"}) {
			t.Errorf("it reads %v", mapped)
		}
		if b.IDColumn() != "id" || b.CreatedAtColumn() != "" || b.IdentifiesRows() != unique {
			t.Errorf("id of type %d: columns %q and %q, unique %t", idType, b.IDColumn(), b.CreatedAtColumn(), b.IdentifiesRows())
		}
	}
}

func TestOnlyKeepsARowThatItCannotJudge(t *testing.T) {
	table := minimal(nil)
	table.Only = map[string][]string{"k": {"a"}}
	b, err := table.BindColumns([]Column{{"id", oidInt8}, {"c", oidText}, {"k", oidText}})
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []decoder.Tuple{tupleOf("1", ""), append(tupleOf("1", ""), decoder.Value{Kind: decoder.ValueUnchanged})} {
		if !b.Selects(row) || b.Fill(new(Event), row) == nil {
			t.Errorf("%v is not reported", row)
		}
	}
}
