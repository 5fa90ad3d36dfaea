package detect

import (
	"encoding/json"
	"reflect"
	"slices"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
)

// Draft returns a configuration for the finds. Without finds it lists no outboxes. polls is set if rows will be read from their tables
// and not from a slot.
func Draft(finds []Find, skipped []Skipped, polls bool) config.Draft {
	d := config.Draft{Values: map[string]string{}}
	for _, s := range skipped {
		d.Skipped = append(d.Skipped, s.item())
	}
	if len(finds) == 0 {
		d.Notes = append(d.Notes, "No outbox table found: create one with \"tidegate migrate up\", or map the columns of your own table in outboxes[].columns.")
	}
	for _, f := range finds {
		d.Outboxes = append(d.Outboxes, f.item())
	}
	hasRows := slices.ContainsFunc(finds, func(f Find) bool { return f.HasRows })
	if polls {
		d.Values["source.kind"] = "poll"
		d.Notes = append(d.Notes, "Polling needs a column published_at, an integer column for the order, and an index: \"tidegate doctor\" prints the SQL for what is missing.")
		if hasRows {
			d.Notes = append(d.Notes, "The outboxes already have rows: those without published_at are published at the first start.")
		}
		return d
	}
	if hasRows {
		d.Notes = append(d.Notes, "The outboxes already have rows: set slot.snapshot to publish (they are published first) or skip (they are not published).")
	}
	for _, f := range finds {
		if f.HasRows && f.Numbering != "" {
			d.Notes = append(d.Notes, "Before you set slot.snapshot to publish, the rows of "+f.Table+" need an order: "+f.Numbering+";")
		}
	}
	return d
}

// item returns the outbox as an item of the configuration's list.
func (f *Find) item() config.DraftItem {
	values := map[string]string{"table": f.Table}
	put := func(key, value, usual string) {
		if value != usual {
			values[key] = value
		}
	}
	put("kind", f.Kind, "event")
	put("order_by", f.OrderBy, "")
	put("feature.table", f.Feature.Table, "")
	if f.Kind == "feature" {
		put("feature.id", key(f.Feature.ID), "id")
		put("feature.version", f.Feature.Version, "version")
		put("feature.geometry", f.Feature.Geometry, "geom")
	}
	if !f.Default {
		f.columns(put)
	}
	return config.DraftItem{Values: values, Notes: f.Notes}
}

// key returns the columns of a key as text; several columns are a JSON list.
func key(columns []string) string {
	if len(columns) == 1 {
		return columns[0]
	}
	list, err := json.Marshal(columns)
	if err != nil {
		panic(err) // names can always be encoded
	}
	return string(list)
}

// columns sets the mapped columns, and unmaps those that would otherwise be expected under their default name.
func (f *Find) columns(put func(key, value, usual string)) {
	kind := config.Outbox{Kind: f.Kind}.EventKind()
	as, usual := reflect.ValueOf(config.Columns(f.Columns)), reflect.ValueOf(event.DefaultColumns(kind))
	for i := range as.NumField() {
		put("columns."+as.Type().Field(i).Tag.Get("key"), as.Field(i).String(), usual.Field(i).String())
	}
}
