package doctor

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// checkPreviousPlace warns about an outbox of features whose events cannot say where a feature was.
func checkPreviousPlace(ctx context.Context, f *Facts) (all []Finding) {
	captures, _ := capture.List(ctx, f.sql) // checkCapture reports the error
	for i, o := range f.bridge.Resources.Source.Outboxes {
		t := f.tables[o.Table.Name]
		if o.Features == nil || t == nil || t.outbox == nil {
			continue
		}
		features, b := f.tables[o.Features.Table], t.outbox.Binding
		// Triggers also write events for a TRUNCATE, whose rows are not in the WAL.
		captured := slices.ContainsFunc(captures, func(c capture.Installed) bool { return c.Outbox == o.Table.Name })
		fromWAL := f.config.Outboxes[i].Geometry == "wal" && features != nil && features.identity == "f" && !captured
		switch {
		case fromWAL || b.Field("previous_place").Column != "" || b.Field("previous_routing_key").Column != "":
			all = append(all, ok("its events can say where a feature was").of(o.Table.Name))
		case t.has("previous_place"): // the configuration has unmapped it
			all = append(all, ok("its column previous_place is not used").of(o.Table.Name))
		default:
			all = append(all, found(Warn, detect.NoPreviousPlace,
				step(SQL, "ALTER TABLE %s ADD previous_place float8[]", pgquote.Table(o.Table.Name)),
				step(Do, "%s", detect.FillPreviousPlace)).of(o.Table.Name))
		}
	}
	return all
}
