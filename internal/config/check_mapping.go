package config

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
)

// checkMapping checks order_by, headers, published and time_zone. path is that of the outbox with a final dot, such as "outboxes[0].".
func (l *loader) checkMapping(path string, o Outbox) {
	l.checkColumnNames(path+"order_by", o.OrderBy)

	seen := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(o.Headers)) {
		child, lower := path+"headers."+shorten(name), strings.ToLower(name)
		l.require(matches("^[\\w!#$%&'*+.^`|~-]+$", name), child, "is not a valid header name", "use letters, digits, _ and -")
		l.require(!matches(`^(nats|tidegate)-`, lower), child, "is reserved", "write a name that does not begin with Nats- or Tidegate-")
		l.require(o.Format != "cloudevents" || !strings.HasPrefix(lower, "ce-"), child, "is reserved with format: cloudevents", "remove the header or the format")
		l.require(!seen[lower], child, "differs from another header only in case", "keep one of the two")
		seen[lower] = true
	}

	l.checkPublished(path+"published.", o)
	l.require(o.TimeZone == "" || isZone(o.TimeZone), path+"time_zone", "is not the name of a time zone", "write UTC, or a name such as Europe/Berlin")
}

// isZone reports whether name is UTC or has the form Area/Location. PostgreSQL reads CET as a fixed offset, and +02 as west of UTC.
func isZone(name string) bool {
	if strings.EqualFold(name, "UTC") {
		return true
	}
	_, err := time.LoadLocation(name)
	return err == nil && strings.Contains(name, "/")
}

func (l *loader) checkDue(c *Config, path string, o Outbox) {
	if o.Due == "" {
		return
	}
	l.checkColumnName(path+"due", o.Due)
	l.require(c.Polls(), path+"due", "needs polling: a slot publishes every row when it is committed",
		"write source.kind: poll, or keep such rows in a second table until they are due (docs/producers.md#events-that-are-due-later)")
	l.require(o.Due != cmp.Or(o.Published.Column, "published_at") && o.Due != o.Published.At, path+"due",
		"is also the mark of published rows", "name the column with the time at which a row is to be published")
	l.require(len(o.OrderBy) == 0 || o.OrderBy[0] == o.Due, path+"order_by", "does not begin with the column of "+path+"due",
		"write "+shorten(o.Due)+" first, or remove the key for the default")
}

func (l *loader) checkColumnName(path, name string) {
	l.require(fitsName(name), path, "has a column name that is empty or longer than 63 bytes", "write the column's name as it is stored")
}

// checkPublished checks the keys below path, such as "outboxes[0].published.". Whether they fit the column's type is not known without the table.
func (l *loader) checkPublished(path string, o Outbox) {
	p := o.Published
	if p.Column == "" {
		for key, given := range map[string]bool{"pending": len(p.Pending) > 0, "done": p.Done != "", "at": p.At != ""} {
			l.require(!given, path+key, "is given without published.column", "name the column that says whether a row is published")
		}
		return
	}

	l.require(p.Done == "" || !slices.Contains(p.Pending, p.Done), path+"done", "is also a value of pending", "write the value that only published rows have")
	l.require(p.At != p.Column, path+"at", "is the same as published.column", "remove it")

	c := cmp.Or(event.Columns(o.Columns), event.DefaultColumns(o.EventKind()))
	identity := []string{c.ID, c.CreatedAt, c.AggregateType, c.AggregateID, c.EventType, c.Payload}
	identity = append(identity, o.fields["aggregate_id"].Columns...)
	for key, name := range map[string]string{"column": p.Column, "at": p.At} {
		if name == "" {
			continue
		}
		l.checkColumnName(path+key, name)
		l.require(!slices.Contains(identity, name), path+key, "is also a part of the event, which marking would overwrite", "name a column of its own")
	}
}
