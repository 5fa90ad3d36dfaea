package chaos_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// ormSteps holds the kinds of migration. Each returns its statements. The application can write between any two of them.
var ormSteps = map[string]func(*ormApp) []string{
	"id": (*ormApp).retypeID,
	"aggregate": func(s *ormApp) []string {
		return s.retype("events", "aggregate_id", "text", "character varying(80)", "integer", "bigint")
	},
	"payload":   (*ormApp).retypePayload,
	"type":      func(s *ormApp) []string { return s.retype("events", "event_type", "text", "event_type") },
	"time":      func(s *ormApp) []string { return s.retypeTime(s.someOutbox(), "created_at") },
	"column":    (*ormApp).addColumnAgain,
	"mark":      (*ormApp).retypeMark,
	"enum":      (*ormApp).replaceEnum,
	"new-mark":  (*ormApp).addMarkAgain,
	"copy-mark": (*ormApp).copyMark,
	"key":       (*ormApp).retypeFeatureID,
	"property":  (*ormApp).changeProperty,
	"geometry":  (*ormApp).retypeGeometry,
	"layer":     (*ormApp).createLayerAgain,
}

func (s *ormApp) someOutbox() string { return pick(s.random, "events", "edits") }

func (s *ormApp) typeOf(table, column string) string {
	const query = "SELECT format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = $1::text::regclass AND attname = $2"
	return testkit.Value[string](s.t, s.URL, query, table, column)
}

// otherType draws one of the types that a column does not have now.
func (s *ormApp) otherType(table, column string, types ...string) string {
	present := s.typeOf(table, column)
	return pick(s.random, slices.DeleteFunc(types, func(name string) bool { return name == present })...)
}

// retype gives a column another of the types. Like Django, it first drops a default, which PostgreSQL may be unable to cast.
func (s *ormApp) retype(table, column string, types ...string) []string {
	const alter = `ALTER TABLE %s ALTER COLUMN %s DROP DEFAULT, ALTER COLUMN %[2]s TYPE %s USING %[2]s::text::%[3]s`
	return []string{fmt.Sprintf(alter, table, column, s.otherType(table, column, types...))}
}

// retypeID is Django's change between AutoField and BigAutoField.
func (s *ormApp) retypeID() []string {
	table := s.someOutbox()
	to := s.otherType(table, "id", "integer", "bigint")
	return []string{
		fmt.Sprintf("ALTER TABLE %s ALTER COLUMN id TYPE %s USING id::%[2]s", table, to),
		fmt.Sprintf("ALTER SEQUENCE IF EXISTS %s_id_seq AS %s", table, to),
	}
}

// retypePayload keeps the JSON in a column of another type, also as bytes.
func (s *ormApp) retypePayload() []string {
	to, value := s.otherType("events", "payload", "text", "json", "jsonb", "bytea"), "payload::text"
	if s.typeOf("events", "payload") == "bytea" {
		value = "convert_from(payload, 'UTF8')"
	} else if to == "bytea" {
		value = "convert_to(payload::text, 'UTF8')"
	}
	return []string{fmt.Sprintf("ALTER TABLE events ALTER COLUMN payload TYPE %s USING %s::%[1]s", to, value)}
}

// retypeTime changes the zone or the precision of a time, as EF Core and Prisma do.
func (s *ormApp) retypeTime(table, column string) []string {
	to := s.otherType(table, column, "timestamp with time zone", "timestamp(3) without time zone", "timestamp(6) without time zone")
	return []string{fmt.Sprintf("ALTER TABLE %s ALTER COLUMN %s SET DATA TYPE %s", table, column, to)}
}

// dropAndAdd is what Prisma and TypeORM write for a change of type that they cannot cast.
func dropAndAdd(table, column, definition string) []string {
	return []string{
		fmt.Sprintf("ALTER TABLE %s DROP COLUMN %s", table, column),
		fmt.Sprintf("ALTER TABLE %s ADD COLUMN %s %s", table, column, definition),
	}
}

// addColumnAgain drops and adds a column that no event needs.
func (s *ormApp) addColumnAgain() []string {
	if s.random.IntN(2) == 0 {
		return dropAndAdd(s.someOutbox(), "note", "jsonb")
	}
	outbox := s.someOutbox()
	s.isRedated = s.isRedated || outbox == "events"
	return dropAndAdd(outbox, "created_at", "timestamptz NOT NULL DEFAULT CURRENT_TIMESTAMP")
}

// retypeMark keeps the state of each row. An enum and a text change places, or a time and a boolean, as with change_column of Rails.
func (s *ormApp) retypeMark() []string {
	switch {
	case s.mark == "none":
		return s.retypeTime("edits", "published_at")
	case s.mark == "enum":
		return []string{s.retype("events", "mark", "status", "character varying(20)")[0] + ", ALTER COLUMN mark SET DEFAULT 'pending'"}
	case s.typeOf("events", "mark") == "boolean":
		return []string{"ALTER TABLE events ALTER COLUMN mark DROP DEFAULT, ALTER COLUMN mark DROP NOT NULL, " +
			"ALTER COLUMN mark TYPE timestamptz USING CASE WHEN mark THEN now() END"}
	case s.random.IntN(2) == 0:
		return []string{"ALTER TABLE events ALTER COLUMN mark TYPE boolean USING mark IS NOT NULL, ALTER COLUMN mark SET DEFAULT false"}
	}
	return s.retypeTime("events", "mark")
}

// replaceEnum puts a new enum with another label in the place of the mark's, or else of the event type's.
func (s *ormApp) replaceEnum() []string {
	column, enum, labels := "event_type", "event_type", "'placed'"
	if s.mark == "enum" {
		column, enum, labels = "mark", "status", "'pending', 'processed'"
	}
	first, _, _ := strings.Cut(labels, ",")
	labels = "'" + s.sqlName("label") + "', " + labels
	convert := func(to string) string {
		const alter = `ALTER TABLE events ALTER COLUMN %s DROP DEFAULT, ALTER COLUMN %[1]s TYPE %s USING %[1]s::text::%[2]s, ALTER COLUMN %[1]s SET DEFAULT %[3]s`
		return fmt.Sprintf(alter, column, to, first)
	}

	prisma := []string{
		fmt.Sprintf("CREATE TYPE %s_new AS ENUM (%s)", enum, labels),
		convert(enum + "_new"),
		fmt.Sprintf("ALTER TYPE %s RENAME TO %[1]s_old; ALTER TYPE %[1]s_new RENAME TO %[1]s; DROP TYPE %[1]s_old", enum),
	}
	alembic := []string{
		fmt.Sprintf("ALTER TYPE %s RENAME TO %[1]s_old; CREATE TYPE %[1]s AS ENUM (%s)", enum, labels),
		convert(enum),
		fmt.Sprintf("DROP TYPE %s_old", enum),
	}
	return pick(s.random, prisma, alembic)
}

// markDefinition returns the definition of a new mark that can take the values of the present one.
func (s *ormApp) markDefinition() string {
	switch {
	case s.mark == "enum":
		return ormMarks["enum"].definition
	case s.typeOf("events", "mark") == "boolean":
		return ormMarks["boolean"].definition
	}
	return ormMarks["time"].definition
}

// addMarkAgain makes every row look pending.
func (s *ormApp) addMarkAgain() []string {
	if s.mark == "none" {
		return dropAndAdd("edits", "published_at", "timestamptz")
	}
	return dropAndAdd("events", "mark", ormMarks[s.mark].definition)
}

// copyMark replaces the mark by a new column with the same values, as guides for migrations without downtime advise.
func (s *ormApp) copyMark() []string {
	table, column, definition := "edits", "published_at", "timestamptz"
	if s.mark != "none" {
		table, column, definition = "events", "mark", s.markDefinition()
	}
	const replace = "LOCK %s; UPDATE %[1]s SET copy = %s::text::%s; ALTER TABLE %[1]s DROP COLUMN %[2]s; ALTER TABLE %[1]s RENAME COLUMN copy TO %[2]s"
	return []string{
		fmt.Sprintf("ALTER TABLE %s ADD COLUMN copy %s", table, definition),
		fmt.Sprintf(replace, table, column, strings.Fields(definition)[0]),
	}
}

// aroundView drops the view before statements that change its columns, and then creates it again.
func (s *ormApp) aroundView(statements ...string) []string {
	if !s.isView {
		return statements
	}
	return slices.Concat([]string{"DROP VIEW layer"}, statements, []string{createView})
}

// retypeFeatureID changes the layer's id, and then the column that refers to it.
func (s *ormApp) retypeFeatureID() []string {
	to := s.otherType("buildings", "id", "integer", "bigint", "text")
	return s.aroundView(s.retype("buildings", "id", to)[0], s.retype("edits", "feature_id", to)[0])
}

func (s *ormApp) changeProperty() []string {
	return s.aroundView(pick(s.random,
		s.retype("buildings", "name", "text", "character varying(80)"),
		s.retype("buildings", "version", "integer", "bigint"),
		dropAndAdd("buildings", "height", "numeric(6, 2)"),
	)...)
}

func (s *ormApp) retypeGeometry() []string {
	to := s.otherType("buildings", "geom", "geometry(Point,4326)", "geometry(Point,3857)", "geography(Point,4326)")
	srid := strings.Trim(to[strings.Index(to, ","):], ",)")
	return s.aroundView(fmt.Sprintf("ALTER TABLE buildings ALTER COLUMN geom TYPE %s USING ST_Transform(geom::geometry, %s)::%[1]s", to, srid))
}

// createLayerAgain replaces the view as Scenic does for Rails, or the table as a batch of Alembic does. Both lose their grants.
func (s *ormApp) createLayerAgain() []string {
	if s.isView {
		return s.aroundView()
	}
	return []string{
		"CREATE TABLE _alembic_tmp_buildings (LIKE buildings INCLUDING ALL)",
		"INSERT INTO _alembic_tmp_buildings SELECT * FROM buildings; DROP TABLE buildings; ALTER TABLE _alembic_tmp_buildings RENAME TO buildings",
	}
}
