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

// LogUnnamed logs the UnnamedColumns of an outbox, once. It warns about a column headers, which may hold data that is not meant for
// consumers, unless the table has all three columns of tidegate's own outbox. It also pins the default names that b has found.
func (s *Source) LogUnnamed(o *Outbox, b *event.Binding) {
	b.Pin()
	names := UnnamedColumns(b)
	if len(names) == 0 || o.unnamedLogged {
		return
	}
	o.unnamedLogged = true
	log := s.Log.Info
	if slices.Contains(names, "headers") && len(names) < 3 {
		log = s.Log.Warn
	}
	log("publishing columns that the configuration does not name", "table", o.Table.Name, "columns", strings.Join(names, ", "),
		"hint", `name them in outboxes[].columns, or unmap them there with ""`)
}
