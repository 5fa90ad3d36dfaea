package doctor

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
)

// limitError is the refusal of a row that a setting other than the mapping of a column causes.
type limitError struct {
	error

	fix string
}

// fixOfRefusal names the key to change, so that a refused row of an outbox can be published.
func fixOfRefusal(reason error, outbox int, table *event.Table, binding *event.Binding) Step {
	var limit limitError
	if errors.As(reason, &limit) {
		return step(Do, "%s", limit.fix)
	}

	prefix := fmt.Sprintf("outboxes[%d].", outbox)
	var poison *event.PoisonError
	if !errors.As(reason, &poison) {
		return step(Do, "correct %scolumns", prefix)
	}

	keys := keysOfColumn(poison.Column, table, binding)
	text := "correct " + prefix + strings.Join(keys, " or "+prefix)
	if slices.Contains(keys, "columns.headers") {
		text += fmt.Sprintf(`. To publish only some headers, set columns.headers to "", and list them in %sheaders as NAME: {column: %q, path: %s}`,
			prefix, poison.Column, strings.TrimPrefix(binding.Field("headers").Path+".NAME", "."))
	}
	return step(Do, "%s", text)
}

// keysOfColumn returns the keys of an outbox that read a column. A refusal without a column concerns the subject.
func keysOfColumn(column string, table *event.Table, binding *event.Binding) (keys []string) {
	if column == "" {
		return []string{"subject"}
	}
	if table.Kind == event.KindFeature {
		return []string{"columns"}
	}

	reads := func(f event.Field) bool { return f.Column == column || slices.Contains(f.Columns, column) }
	for part := range strings.FieldsSeq("id aggregate_type aggregate_id event_type payload created_at version headers traceparent") {
		if reads(binding.Field(part)) {
			keys = append(keys, "columns."+part)
		}
	}
	for _, h := range table.Headers {
		if reads(h.Field) {
			keys = append(keys, "headers."+h.Name)
		}
	}

	if len(keys) == 0 || slices.Contains(table.Carried, column) {
		keys = append(keys, "subject")
	}
	return keys
}
