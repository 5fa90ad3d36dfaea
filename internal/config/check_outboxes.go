package config

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/router"
)

func (l *loader) checkStreams(c *Config) {
	l.require(len(c.Streams) > 0, "streams", "is an empty list", "write a stream, or remove the key for the default one")
	names := map[string]int{}
	isUsed := l.usedStreams(c)
	for i, s := range toCheck(l, c.Streams) {
		path := fmt.Sprintf("streams[%d].", i)
		l.require(s.Name != "", path+"name", "is missing", "write the stream's name, such as OUTBOX")
		l.require(matches(`^[^\s.*>/\\\x00-\x20\x7f]{1,255}$`, s.Name), path+"name",
			"contains a character that JetStream does not allow in stream names", "use letters, digits, _ and -")
		other, twice := names[s.Name]
		l.require(!twice, path+"name", fmt.Sprintf("is also the name of streams[%d]", other), "give every stream a name of its own")
		names[s.Name] = i
		l.require(isUsed(s.Name), path+"name", "is not used by any outbox", "remove the stream, or name it in the outbox that publishes to it")

		l.require(!l.isGiven(path+"replicas") || (s.Replicas >= 1 && s.Replicas <= 5), path+"replicas", "is not between 1 and 5", "write 1, or 3 on a cluster")
		l.checkMaxBytes(path+"max_bytes", s.MaxBytes)
		for _, subject := range s.Subjects {
			isWellFormed := matches(`^[^\s.*>$][^\s.*>]*(\.([^\s.*>]+|\*))*(\.>)?$`, subject)
			l.require(isWellFormed && !strings.HasPrefix(subject, "_INBOX"), path+"subjects",
				"has a subject that is malformed, or begins with a wildcard, $ or _INBOX", "write them like [shop.>, billing.*]")
		}

		const least = 100 * time.Millisecond
		l.require(s.MaxAge == 0 || s.MaxAge >= least, path+"max_age", "is shorter than 100ms", "write a longer time, or 0 for no limit")
		l.require(s.DuplicateWindow >= least, path+"duplicate_window", "is shorter than 100ms", "write a longer time; the default is 2m")
		l.require(s.MaxAge < least || s.DuplicateWindow <= s.MaxAge, path+"duplicate_window",
			"is more than "+path+"max_age ("+formatDuration(s.MaxAge)+")", "raise "+path+"max_age, or lower "+path+"duplicate_window")
	}
}

func (l *loader) checkMaxBytes(path string, size int64) {
	l.require(size == 0 || size >= 64<<10, path, "is less than 64KiB", "write a larger size, such as 256MiB, or remove the key")
}

// usedStreams returns a function that reports whether an outbox or a table names a stream. It is also true where another problem is the
// cause: an outbox's own stream setting is invalid, or there is neither an outbox nor a table.
func (l *loader) usedStreams(c *Config) func(stream string) bool {
	named := map[string]bool{}
	all := len(c.Outboxes)+len(c.Tables) == 0
	for i, o := range c.Outboxes {
		named[o.Stream] = true
		all = all || l.failed[fmt.Sprintf("outboxes[%d].stream", i)]
	}
	for _, t := range c.Tables {
		named[t.Stream] = true
	}
	return func(stream string) bool { return all || named[stream] }
}

func (l *loader) checkOutboxes(c *Config) {
	l.require(len(c.Outboxes)+len(c.Tables) > 0, "outboxes", "is an empty list", "write an outbox with at least its table")
	tables := map[string]int{}
	for i, o := range toCheck(l, c.Outboxes) {
		path := fmt.Sprintf("outboxes[%d].", i)
		l.checkTable(path+"table", o.Table)
		other, twice := tables[o.Table]
		l.require(!twice, path+"table", fmt.Sprintf("is also the table of outboxes[%d]", other), "keep only one of them")
		tables[o.Table] = i

		l.checkOutboxStream(c, path+"stream", o.Stream)
		l.checkSubject(path+"subject", o)
		l.checkReach(path+"subject", o)
		l.checkColumns(path+"columns", o)
		l.checkMapping(path, o)
		l.checkDue(c, path, o)
		l.require(o.Rows != "deleted" || c.Slot.OnLost != "replay", "slot.on_lost",
			"is replay, and "+path+"rows is deleted: there is nothing to replay from", "write slot.on_lost: stop")
		if o.Kind == "feature" {
			l.checkFeature(path, o)
		}
	}
}

// checkTable requires schema.table, with both names as PostgreSQL stores them.
func (l *loader) checkTable(path, name string) {
	schema, table, hasSchema := strings.Cut(name, ".")
	l.require(name != "", path, "is missing", "write it as schema.table")
	l.require(!strings.Contains(name, `"`), path, "contains quotes", "write the names as they are stored, without quotes")
	l.require(hasSchema, path, "has no schema", "write public."+name+", or the schema that contains it")
	l.require(fitsName(schema) && fitsName(table) && !strings.Contains(table, "."), path,
		"is not of the form schema.table", "write it as schema.table")
}

// checkOutboxStream requires that an outbox or a table names a listed stream. derive has filled in the default if there is only one.
func (l *loader) checkOutboxStream(c *Config, path, stream string) {
	if len(c.Streams) == 0 { // checkStreams reports it
		return
	}
	if stream != "" && l.streams[stream] != nil {
		return
	}

	hint := "write the name of a stream that is listed under streams"
	var names []string
	for _, s := range c.Streams[:min(len(c.Streams), 1000)] { // comparing is slow
		names = append(names, s.Name)
	}
	if near := nearest(stream, names); near != "" {
		hint += "; did you mean " + near + "?"
	}
	l.require(stream != "", path, "is missing, and there are several streams", hint)
	l.problem(path, "is not the name of a stream under streams", hint)
}

// subjectError lets the router parse the template, as it will when the bridge starts.
func (o Outbox) subjectError() error {
	table := o.EventTable()
	table.Headers = nil // checked at their own key
	_, err := router.New(router.Config{Source: "source", Table: table, Subject: o.Subject})
	return err
}

func (l *loader) checkSubject(path string, o Outbox) {
	err := o.subjectError()
	if err == nil {
		return
	}
	if cause := errors.Unwrap(err); cause != nil {
		err = cause
	}
	l.problem(path, "is not a valid subject: "+err.Error(), "fix the template, or remove the key for the default")
}

func (l *loader) checkColumns(path string, o Outbox) {
	if o.Columns == (Columns{}) { // they are recognized by the names in the table
		return
	}
	required := []string{"id", "payload"}
	if o.Kind == "feature" {
		required = []string{"id", "event_type", "feature_id", "feature_version"}
	}

	eachKey(reflect.ValueOf(o.Columns), path, func(column string, name reflect.Value) {
		_, isField := o.fields[lastName(column)]
		isMapped := name.Len() > 0 || isField
		l.require(isMapped || !slices.Contains(required, lastName(column)), column,
			"is unmapped, but outboxes of kind "+o.Kind+" need it", "write the column's name, or remove the key for "+lastName(column))
		l.require(name.Len() <= 63, column, "is longer than 63 bytes", "write the column's name as it is stored")
	})
}

func (l *loader) checkFeature(path string, o Outbox) {
	f := o.Feature
	l.require(HasH3(), path+"kind", NoH3, GetH3)
	l.require(f.Table != "", path+"feature.table", "is missing, and "+path+"kind is feature", "write the features' table as schema.table, such as public.features")
	l.checkTable(path+"feature.table", f.Table)
	l.require(f.Version != "", path+"feature.version", "is empty", "write the column's name, or remove the key for the default")
	l.require(f.Geometry != "", path+"feature.geometry", "is empty", "write the column's name, or remove the key for the default")
	l.require(len(f.ID) > 0 && !slices.Contains(f.ID, ""), path+"feature.id", "is empty", "write the name of the key's column, or remove the key for the default")
	l.checkColumnNames(path+"feature.properties", f.Properties)
	l.require(len(f.Properties) == 0 || o.Geometry != "none", path+"feature.properties",
		"is given, and geometry: none does not read the feature", "write geometry: lookup, or remove the key")
	l.checkPlace(path, path+"feature.assume_srid", o)
}

// checkPlace checks the SRID, H3 and tile settings of an outbox or a table. path is that of the item with a final dot. sridPath is the whole path
// of assume_srid, which is in another group for each of the two.
func (l *loader) checkPlace(path, sridPath string, o Outbox) {
	l.require(o.Feature.AssumeSRID >= 1 && o.Feature.AssumeSRID <= 999999, sridPath, "is not an SRID", "write one that PostGIS knows, such as 4326")
	l.require(o.H3Resolution >= 0 && o.H3Resolution <= 15, path+"h3_resolution", "is not between 0 and 15", "write 8 for cells of about 0.7 square kilometres")

	last := -1
	for _, zoom := range o.Tiles.Zooms {
		l.require(zoom > last && zoom <= geometry.MaxZoom, path+"tiles.zooms",
			fmt.Sprintf("are not ascending zooms from 0 to %d", geometry.MaxZoom), "write them like [12, 14]")
		last = zoom
	}

	l.require(o.Tiles.Buffer >= 0 && o.Tiles.Buffer <= 4096, path+"tiles.buffer", "is not between 0 and 4096", "write the buffer of ST_AsMVTGeom; its default is 256")
	l.require(o.Tiles.Max >= 1 && o.Tiles.Max <= 1000, path+"tiles.max",
		"is not between 1 and 1000", "write how many tiles a message may list per zoom level; the default is 64")
}
