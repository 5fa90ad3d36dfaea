//go:build orms

package recipes_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// tableChange is a change of the database that tidegate advises or makes.
type tableChange struct {
	name string

	// One of these describes the change.
	check   string // this check of tidegate doctor prints the SQL, for config
	sql     string // SQL as it is printed
	printer string // a command that prints SQL for a migration
	command string // a command that changes the database itself

	config string

	// row begins a row of the page's table. The field that is declared there replaces the column, or is added.
	row, column string

	effect string // a query, without SELECT, that is true after the change and an insert
}

const (
	slotOfPlain   = "source: {name: app}\noutboxes: [{table: public.plain, columns: {created_at: ''}}]\n"
	pollOfPlain   = "source: {name: app, kind: poll}\noutboxes: [{table: public.plain, columns: {created_at: ''}}]\n"
	pollOfStamped = "source: {name: app, kind: poll}\npoll: {published: delete}\noutboxes: [{table: public.stamped, order_by: created_at}]\n"
	pollOfBare    = "source: {name: app, kind: poll}\npoll: {published: delete}\noutboxes: [{table: public.bare}]\n"
)

func hasIndex(table, definition string) string {
	return fmt.Sprintf("EXISTS (SELECT FROM pg_indexes WHERE tablename = '%s' AND indexdef LIKE '%%%s%%')", table, definition)
}

// tableChanges are applied one after the other.
var tableChanges = []tableChange{
	{
		name: "seq and created_at", check: "order", config: slotOfPlain,
		effect: "max(seq) > 0 AND count(created_at) > 0 AND " + hasIndex("plain", "(seq)") + " FROM plain",
	},
	{name: "published_at", check: "polling", config: pollOfPlain, effect: hasIndex("plain", "published_at IS NULL")},
	{name: "order for polling", check: "polling", config: pollOfBare, effect: "max(seq) > 0 FROM bare"},
	{
		name: "clock", check: "order", config: pollOfStamped, row: "SET DEFAULT clock_timestamp()", column: "created_at",
		effect: "column_default = 'clock_timestamp()' FROM information_schema.columns WHERE table_name = 'stamped' AND column_name = 'created_at'",
	},
	{
		name: "index of init", command: `tidegate init --sql -c stamped.yaml | psql -q -v ON_ERROR_STOP=1 "$DATABASE_URL"`,
		effect: hasIndex("stamped", "hashtextextended"),
	},
	{
		name: "due", sql: "ALTER TABLE later ALTER due_at DROP NOT NULL, ALTER due_at DROP DEFAULT", row: "DROP NOT NULL", column: "due_at",
		effect: "count(*) > count(due_at) FROM later",
	},
	{
		name: "previous_place", sql: "ALTER TABLE later ADD previous_place float8[]", row: "ADD previous_place", column: "previous_place",
		effect: "pg_typeof(previous_place) = 'float8[]'::regtype FROM later LIMIT 1",
	},
	{
		name: "version", sql: "ALTER TABLE later ADD COLUMN version bigint NOT NULL DEFAULT 1", row: "ADD COLUMN version", column: "version",
		effect: "bool_and(version = 1) FROM later",
	},
	{name: "replica identity", sql: "ALTER TABLE later REPLICA IDENTITY FULL", effect: "relreplident = 'f' FROM pg_class WHERE relname = 'later'"},
	{
		name: "inbox", command: `tidegate deliver --print-schema | psql -q -v ON_ERROR_STOP=1 "$DATABASE_URL"`,
		effect: "to_regclass('tidegate_inbox.parked') IS NOT NULL",
	},
	{name: "migrate sql", printer: "tidegate migrate sql --plain", effect: "to_regproc('tidegate.emit') IS NOT NULL"},
	{
		name: "migrate up", command: `psql -q "$DATABASE_URL" -c 'CREATE EXTENSION IF NOT EXISTS postgis'; tidegate migrate up --postgis --url "$DATABASE_URL"`,
		effect: "to_regclass('feature_outbox') IS NOT NULL",
	},
}

// orm follows "Change a table" in examples/python/README.md. Its models are the outboxes plain, bare, stamped and later.
type orm interface {
	// declare gives a model the field that a row of the page's table has for this ORM.
	declare(table, column string, cells []string)
	// migrate runs statements in a migration. declared is true if the model has been changed for the first of them.
	migrate(statements []string, declared bool)
	// check fails unless the next generated migration is empty, and inserts a row with each model.
	check()
}

func TestAdviceSurvivesDjango(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	p := newPythonProject(t)
	p.followAdvice(newDjango(p))

	// The test database is made of the migrations alone.
	p.write("places/tests.py", djangoInsertTest)
	p.want("python manage.py test", `Ran 1 test.*\s+OK`)
}

func TestAdviceSurvivesAlembic(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	p := newPythonProject(t)
	p.followAdvice(newAlembic(p))

	// Without the page's function, Alembic would undo the changes.
	p.edit("migrations/env.py", "include_object=keep.include_object,", "")
	p.want("! alembic check", `(?s)remove_table.*remove_index.*remove_column`)
}

var alteredTable = regexp.MustCompile(`ALTER TABLE (?:"public"\.)?"?(\w+)`)

func (p *pythonProject) followAdvice(o orm) {
	p.writeConfig("stamped.yaml", pollOfStamped)
	o.check()

	for _, c := range tableChanges {
		statements := p.statements(c)
		p.t.Log(c.name)
		if c.row != "" {
			o.declare(alteredTable.FindStringSubmatch(statements[0])[1], c.column, p.cells(c.row))
		}
		if c.command != "" {
			p.run(c.command)
		} else {
			o.migrate(statements, c.row != "")
		}

		o.check()
		if !testkit.Value[bool](p.t, p.url, "SELECT "+c.effect) {
			p.t.Fatalf("%s: after %q, this is false: %s", c.name, statements, c.effect)
		}
	}
}

func (p *pythonProject) writeConfig(name, config string) {
	p.write(name, fmt.Sprintf("%spostgres: {url: %q}\nnats: {url: %q}\nstreams: [{name: OUTBOX}]\n", config, p.url, p.nats.URL()))
}

func (p *pythonProject) statements(c tableChange) []string {
	switch {
	case c.check != "":
		return p.doctorsSQL(c.check, c.config)
	case c.printer != "":
		return []string{p.run(c.printer)}
	}
	return []string{c.sql}
}

// doctorsSQL returns the SQL of a check's first finding that has any.
func (p *pythonProject) doctorsSQL(check, config string) (statements []string) {
	p.t.Helper()
	p.writeConfig("tidegate.yaml", config)
	p.start("tidegate doctor --json >doctor.json").Wait(p.t, time.Minute) // a check may fail
	var report struct {
		Findings []struct {
			Check string
			Fix   []struct{ Kind, Text string }
		}
	}
	if err := json.Unmarshal([]byte(p.read("doctor.json")), &report); err != nil {
		p.t.Fatal(err)
	}

	for _, finding := range report.Findings {
		for _, step := range finding.Fix {
			if finding.Check == check && step.Kind == "sql" {
				statements = append(statements, step.Text)
			}
		}
		if statements != nil {
			return statements
		}
	}
	p.t.Fatalf("the check %s prints no SQL:\n%s", check, p.read("doctor.json"))
	return nil
}

// cells returns the code for Django and for SQLAlchemy in a row of the page's table.
func (p *pythonProject) cells(row string) []string {
	p.t.Helper()
	m := regexp.MustCompile("(?m)^\\| `" + regexp.QuoteMeta(row) + "[^|]*\\| `(.*)` \\| `(.*)` \\|$").FindStringSubmatch(p.page["Change a table"])
	if m == nil {
		p.t.Fatalf("the page has no row %s", row)
	}
	return m[1:]
}

// setField replaces or adds the last field of a model. A comment marks the end of the model.
func (p *pythonProject) setField(file, table, column, field string) {
	p.t.Helper()
	end := "    # end of " + table + "\n"
	p.edit(file, "(?:    "+column+" = .*\n)?"+end, "    "+column+" = "+field+"\n"+end)
}

// migrationCode returns one of the page's two ways to run statements, as the body of a class or function.
func (p *pythonProject) migrationCode(index int, statements []string) string {
	p.t.Helper()
	list, err := json.Marshal(statements) // also a list in Python
	if err != nil {
		p.t.Fatal(err)
	}
	code := "statements = " + string(list) + "\n" + p.page.commands(p.t, "Change a table", 2)[index]
	return regexp.MustCompile(`(?m)^`).ReplaceAllString(code, "    ") + "\n"
}

const djangoModels = `import uuid
from django.contrib.postgres.fields import ArrayField
from django.contrib.postgres.functions import TransactionNow
from django.db import models
from django.utils import timezone

class Event(models.Model):
    id = models.UUIDField(primary_key=True, default=uuid.uuid4)
    aggregate_type = models.TextField(default="order")
    aggregate_id = models.TextField(default="1")
    event_type = models.TextField(default="Paid")
    payload = models.JSONField(default=dict)
    class Meta: abstract = True

class Plain(Event):
    class Meta: db_table = "plain"

class Bare(Event):
    class Meta: db_table = "bare"
    created_at = models.DateTimeField(auto_now_add=True)

class Stamped(Event):
    class Meta: db_table = "stamped"
    created_at = models.DateTimeField(db_default=TransactionNow())
    # end of stamped

class Later(Event):
    class Meta: db_table = "later"
    due_at = models.DateTimeField(default=timezone.now, db_default=TransactionNow())
    # end of later

def insert():
    for model in Plain, Bare, Stamped, Later:
        model.objects.create().save()
`

const djangoInsertTest = `from django.db import connection
from django.test import TestCase
from places.models import insert

class InsertTest(TestCase):
    def test_insert(self):
        insert()
        connection.cursor().execute("SELECT tidegate.emit('order', '1', 'Paid', '{}'), seq, published_at FROM plain")
`

type django struct{ *pythonProject }

func newDjango(p *pythonProject) django {
	p.startDjango()
	p.write("places/models.py", djangoModels)
	p.run("python manage.py makemigrations\npython manage.py migrate")
	return django{p}
}

func (d django) declare(table, column string, cells []string) {
	d.setField("places/models.py", table, column, cells[0])
	d.run("python manage.py makemigrations --noinput")
}

func (d django) migrate(statements []string, declared bool) {
	if declared {
		statements = statements[1:]
	}
	if len(statements) > 0 {
		file := regexp.MustCompile(`places/migrations/\w+\.py`).FindString(d.run("python manage.py makemigrations --empty places"))
		d.edit(file, `    operations = \[\s*\]`, d.migrationCode(0, statements))
	}
	d.run("python manage.py migrate")
}

func (d django) check() {
	d.run("python manage.py makemigrations --check")
	d.djangoShell("from places.models import insert\ninsert()")
}

const alchemyModels = `import uuid
from sqlalchemy import ARRAY, BigInteger, DateTime, Double, Text, Uuid, func
from sqlalchemy.dialects.postgresql import JSONB
from sqlalchemy.orm import DeclarativeBase, Session, mapped_column

class Base(DeclarativeBase): pass

class Event(Base):
    __abstract__ = True
    id = mapped_column(Uuid, primary_key=True, default=uuid.uuid4)
    aggregate_type = mapped_column(Text, nullable=False, default="order")
    aggregate_id = mapped_column(Text, nullable=False, default="1")
    event_type = mapped_column(Text, nullable=False, default="Paid")
    payload = mapped_column(JSONB, default=dict)

class Plain(Event):
    __tablename__ = "plain"

class Bare(Event):
    __tablename__ = "bare"
    created_at = mapped_column(DateTime(timezone=True), nullable=False, default=func.now())

class Stamped(Event):
    __tablename__ = "stamped"
    created_at = mapped_column(DateTime(timezone=True), nullable=False, server_default=func.now())
    # end of stamped

class Later(Event):
    __tablename__ = "later"
    due_at = mapped_column(DateTime(timezone=True), nullable=False, server_default=func.now())
    # end of later
`

type alembic struct{ *pythonProject }

func newAlembic(p *pythonProject) alembic {
	p.write("orders.py", alchemyModels)
	p.startAlembic()
	p.edit("keep.py", `"outbox"`, `"plain", "bare", "stamped", "later"`)
	return alembic{p}
}

func (a alembic) declare(table, column string, cells []string) {
	a.setField("orders.py", table, column, cells[1])
}

func (a alembic) migrate(statements []string, _ bool) {
	file := regexp.MustCompile(`migrations/versions/\w+\.py`).FindString(a.run("alembic revision"))
	a.edit(file, `(?s)def upgrade.*?    pass\n`, "def upgrade():\n"+a.migrationCode(1, statements))
	a.run("alembic upgrade head")
}

func (a alembic) check() {
	a.run("alembic check")
	a.session("session.add_all([Plain(), Bare(), Stamped(), Later()])\nsession.commit()")
}
