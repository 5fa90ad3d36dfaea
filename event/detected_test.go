package event_test

import (
	"fmt"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
)

// A table that has no such column, or uses its name for another purpose, still works.
func TestUnconfiguredOptionalColumnsAreUsedOnlyIfTheyFit(t *testing.T) {
	const all = `{"a":"b"} 00-1-2-01 7`
	fitting := map[string]uint32{"headers": jsonb, "traceparent": text, "aggregate_version": bigint}
	renamed := event.DefaultColumns(event.KindEvent)
	renamed.Version = "id"
	unmapped := event.DefaultColumns(event.KindEvent)
	unmapped.Headers, unmapped.Version = "", ""
	for name, tt := range map[string]struct {
		types  map[string]uint32
		mapped event.Columns
		named  []string
		want   string
	}{
		"present":                  {fitting, event.Columns{}, nil, all},
		"present, others mapped":   {fitting, event.DefaultColumns(event.KindEvent), nil, all},
		"present and configured":   {fitting, event.DefaultColumns(event.KindEvent), []string{"headers", "traceparent", "version"}, all},
		"missing":                  {nil, event.Columns{}, nil, "  "},
		"unmapped":                 {fitting, unmapped, nil, " 00-1-2-01 "},
		"renamed":                  {fitting, renamed, []string{"version"}, `{"a":"b"} 00-1-2-01 1`},
		"other types":              {map[string]uint32{"headers": bytea, "traceparent": json, "aggregate_version": float8}, event.Columns{}, nil, "  "},
		"text, not configured":     {map[string]uint32{"headers": text}, event.Columns{}, nil, "  "},
		"extension type":           {map[string]uint32{"headers": enumeration}, event.Columns{}, nil, "  "},
		"text, configured":         {map[string]uint32{"headers": text}, event.DefaultColumns(event.KindEvent), []string{"headers"}, `{"a":"b"}  `},
		"configured, another type": {map[string]uint32{"headers": bigint}, event.DefaultColumns(event.KindEvent), []string{"headers"}, "bind table public.t: column headers: a type other than jsonb, json, text or bytea cannot be used as headers"},
		"configured, missing":      {nil, event.DefaultColumns(event.KindEvent), []string{"version"}, "bind table public.t: column aggregate_version: missing: add it, or set another name in columns.version"},
		"another one configured":   {map[string]uint32{"headers": bytea, "traceparent": text}, event.DefaultColumns(event.KindEvent), []string{"traceparent"}, " 00-1-2-01 "},
	} {
		cols, values := columns(event.KindEvent, nil), row("1", "order", "4711", "placed", "{}", someTime)
		for _, c := range []struct{ name, value string }{{"headers", `{"a":"b"}`}, {"traceparent", "00-1-2-01"}, {"aggregate_version", "7"}} {
			if oid := tt.types[c.name]; oid != 0 {
				cols, values = append(cols, event.Column{Name: c.name, TypeOID: oid}), append(values, row(c.value)...)
			}
		}
		table := &event.Table{Name: "public.t", Kind: event.KindEvent, Columns: tt.mapped, Named: tt.named}
		for range 2 { // the second time as the row is stored while it is parked
			var ev event.Event
			b, err := table.BindColumns(cols)
			if err == nil {
				err = b.Fill(&ev, values)
			}
			got := fmt.Sprintf("%s %s %s", ev.Headers, ev.Traceparent, ev.Version)
			if err != nil {
				got = err.Error()
			}
			if got != tt.want {
				t.Errorf("%s: %q, want %q", name, got, tt.want)
			}
			if err != nil {
				break
			}
			cols, values = ev.Row()
		}
	}
}
