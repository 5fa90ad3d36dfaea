package migrations

import (
	"slices"
	"strconv"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// meaningOfNull lists the columns of an outbox in which a default would say something false about every event.
var meaningOfNull = map[string]string{
	"routing_key":    "the bridge chooses the subject",
	"previous_place": "no earlier place is known",
	"published_at":   "the event is not published yet",
	"traceparent":    "the event belongs to no trace",
	"headers":        "the event has no headers of its own",
}

// unfilledHint returns the advice for a column of the outbox that needs a value, which the triggers do not write.
func (s *captureScript) unfilledHint(c *tableColumn) string {
	alter := "ALTER TABLE " + s.outbox.ident() + " ALTER COLUMN " + pgquote.Ident(c.Name)
	allowNull := alter + " DROP NOT NULL"
	holdsUUID := c.UUID || c.Type == "pg_catalog.text"
	holdsTime := slices.Contains([]string{"pg_catalog.timestamptz", "pg_catalog.timestamp"}, c.Type)
	switch {
	case c.Name == "created_at" && holdsTime:
		return "give it a default: " + alter + " SET DEFAULT now()"
	case c.Name == "id" && holdsUUID:
		return "give it a default: " + alter + " SET DEFAULT gen_random_uuid()"
	case c.Name == "id", c.Name == "seq", c.Key > 0:
		return "it identifies or orders events, so give it a default that makes values as the application does, such as nextval of its sequence; " +
			"or name another outbox with --outbox"
	case meaningOfNull[c.Name] != "":
		return "allow NULL, which means that " + meaningOfNull[c.Name] + ": " + allowNull
	case c.Name == "aggregate_version" && !s.features:
		return "name the table's version with --version-column, or allow events without one: " + allowNull
	case c.Name == "schema_version" && s.features:
		return "give it the default of tidegate's own table: " + alter + " SET DEFAULT 2"
	case c.Name == "schema_version":
		return "give it a default: " + alter + " SET DEFAULT " + strconv.Itoa(s.SchemaVersion)
	}
	return "if the configuration needs a value there, such as the state of a pending row, make that value its default. Otherwise allow NULL: " + allowNull
}
