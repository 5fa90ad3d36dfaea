package doctor

import (
	"context"
	"maps"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// checkCapture returns the captures that have ended, write to the wrong outbox, or are outdated.
func checkCapture(ctx context.Context, f *Facts) []Finding {
	installed, err := capture.List(ctx, f.sql)
	if err != nil {
		return one(couldNotCheck("capture triggers", err))
	}
	layers := source.Layers(f.config)
	faults, err := capture.Broken(ctx, f.sql, installed, layers)
	if err != nil {
		return one(couldNotCheck("capture triggers", err))
	}

	all := olderPlace(ctx, f, layers)
	for _, fault := range faults {
		all = append(all, found(Fail, fault.Why, step(Do, "%s", fault.Fix)).of(fault.Table))
	}

	for _, c := range installed {
		if c.Table == "" {
			continue
		}
		level := Warn
		if _, ours := layers[c.Outbox]; ours {
			level = Fail
		}
		if !c.Retries {
			all = append(all, found(level, "the capture triggers are of an earlier release: a lock timeout stops them, and a row's last event can contradict the table",
				step(Do, "%s", capture.Again(c.Table))).of(c.Table))
		} else if c.OldPlace {
			all = append(all, found(level, "the capture triggers are of an earlier release: if a line or polygon moves or is deleted, consumers of its old area may not be told",
				step(Do, "%s", capture.Again(c.Table))).of(c.Table))
		} else if !c.Current {
			all = append(all, found(Warn, "the capture triggers are of an earlier release: they can make SERIALIZABLE writers fail, and miss a TRUNCATE unnoticed",
				step(Do, "%s", capture.Again(c.Table))).of(c.Table))
		}
	}

	if len(all) == 0 && len(installed) > 0 {
		return one(ok("no capture into the configured outboxes has ended"))
	}
	return all
}

// olderPlace reports a tidegate.place that an earlier release has installed. layers is as for capture.Broken.
func olderPlace(ctx context.Context, f *Facts, layers map[string]string) []Finding {
	var unprojected, indirect, crashing bool
	err := f.sql.QueryRow(ctx, "SELECT "+capture.UnprojectedPlace+", "+capture.IndirectPlace+", "+capture.CrashingPlace).Scan(&unprojected, &indirect, &crashing)
	update := step(Do, "run tidegate migrate up --url … as the owner of the function")
	switch {
	case err != nil:
		return one(couldNotCheck("the function tidegate.place", err))
	case unprojected:
		level := Warn
		if slices.ContainsFunc(slices.Collect(maps.Values(layers)), func(table string) bool { return table != "" }) {
			level = Fail
		}
		return one(found(level, "tidegate.place is of 0.3.0 or earlier: outside EPSG:4326, consumers of an area may not be told that a feature has left", update))
	case indirect:
		return one(found(Warn, "tidegate.place is of 0.4.0: it is slow for large shapes, and fails for roles that may not call tidegate.previous_place", update))
	case crashing:
		return one(found(Warn, "tidegate.place or tidegate.previous_place is of 0.12.0 or earlier: changing a feature with deeply nested collections can crash PostgreSQL", update))
	}
	return nil
}
