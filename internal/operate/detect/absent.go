package detect

import (
	"maps"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
)

// unmapAbsent sets g.implied, so that a column which the application adds later is not published only because it has a default name.
// The columns for a feature's previous place are left to their names: they are added for tidegate's sake, and are in no message.
// So are all columns of our own tables.
func unmapAbsent(g *guess) {
	if g.Own {
		return
	}

	usual := event.DefaultColumns(event.KindEvent)
	names := map[string]string{"traceparent": usual.Traceparent}
	if g.Kind == "event" {
		names["headers"], names["version"] = usual.Headers, usual.Version
	}

	g.implied = map[string]any{}
	for key, name := range names {
		if c := g.t.column(name); c == nil || (key == "headers" && !c.isJSON()) {
			g.implied["columns."+key] = ""
		}
	}

	// Debezium's names are recognized only while the file names no column.
	isColumn := func(key string) bool { return strings.HasPrefix(key, "columns.") }
	if g.Kind != "event" || slices.ContainsFunc(slices.Collect(maps.Keys(g.Keys)), isColumn) {
		return
	}
	b, err := (&event.Table{Name: g.Table, Kind: event.KindEvent}).BindColumns(g.t.bindable())
	for _, key := range []string{"aggregate_type", "aggregate_id", "event_type", "created_at"} {
		if name := b.Field(key).Column; err == nil && name != key {
			g.implied["columns."+key] = name
		}
	}
}
