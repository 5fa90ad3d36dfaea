package source

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
)

// UnnamedColumns returns the columns that become headers of messages only because they have the default name.
func UnnamedColumns(b *event.Binding) (names []string) {
	t := b.Table()
	usual := event.DefaultColumns(t.Kind)
	for _, c := range [][2]string{{"version", usual.Version}, {"headers", usual.Headers}, {"traceparent", usual.Traceparent}} {
		if key, name := c[0], c[1]; !slices.Contains(t.Named, key) && slices.Contains(b.Mapped(), name) {
			names = append(names, name)
		}
	}
	return names
}

// LogUnnamed logs the UnnamedColumns of an outbox, once, unless the table has all three columns of tidegate's own outbox. It warns about a
// column headers, which may hold data that is not meant for consumers. It calls warnUnmapped in any case. Both note in o, without a lock, that
// they have logged.
func (s *Source) LogUnnamed(o *Outbox, b *event.Binding) {
	s.warnUnmapped(o, b)
	names := UnnamedColumns(b)
	if len(names) == 0 || len(names) == 3 || o.unnamedLogged {
		return
	}
	o.unnamedLogged = true
	log := s.Log.Info
	if slices.Contains(names, "headers") {
		log = s.Log.Warn
	}
	log("publishing columns that the configuration does not name", "table", o.Table.Name, "columns", strings.Join(names, ", "),
		"hint", `name them in outboxes[].columns, or unmap them there with ""`)
}

// warnUnmapped warns once about parts that are unmapped only because no column has their default name. The column may have been
// renamed or dropped since the last start.
func (s *Source) warnUnmapped(o *Outbox, b *event.Binding) {
	keys := slices.DeleteFunc(slices.Clone(b.Table().Optional), func(key string) bool { return b.Field(key).Column != "" })
	if len(keys) == 0 || o.unmappedLogged {
		return
	}
	o.unmappedLogged = true
	s.Log.Warn("default columns not found; publishing without them", "table", o.Table.Name, "keys", strings.Join(keys, ", "),
		"hint", `set each key in outboxes[].columns to its column, or to "" if the table has none`)
}
