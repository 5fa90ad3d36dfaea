//go:build orms

package recipes_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const oldRowsMigration = "places/migrations/0002_old_rows.py"

// make lint checks the files of examples/python.
func TestPythonPageShowsTheExample(t *testing.T) {
	for name, text := range readPage(t, "examples/python/README.md").files() {
		if strings.HasPrefix(name, "config/") || name == oldRowsMigration { // these depend on what Django generates
			continue
		}
		example, err := os.ReadFile(filepath.Join("../../examples/python", name))
		if err != nil {
			t.Fatal(err)
		}
		if text != string(example) {
			t.Errorf("the page's %s differs from the example's", name)
		}
	}
}

// The files and commands of examples/python/README.md, on a server that asks for passwords. Only the addresses differ.
func TestDjangoPageWorksAsPrinted(t *testing.T) {
	t.Parallel()
	p := newPythonProject(t)
	p.startDjango()
	p.save("places/models.py", "places/edit.py", "places/views.py", "places/tests.py", "config/urls.py")
	p.run(p.page.commands(t, "The models", 1)[0])
	p.save(oldRowsMigration)

	setup := p.page.commands(t, "Set up tidegate", 2)
	p.run(setup[0])
	p.edit("tidegate.yaml", `(?m)^outboxes:\n(?:(?: .*)?\n)*`, p.page.block(t, "Set up tidegate", "yaml"))
	p.run(setup[1])

	run := p.page.commands(t, "Run it", 2)
	var programs []*testkit.Process
	for line := range strings.Lines(run[0]) {
		// Django's reloader would restart the server in the middle of this test's edits.
		programs = append(programs, p.start("exec "+strings.Replace(line, "runserver", "runserver --noreload", 1)))
	}
	programs[0].WaitLog(t, time.Minute, "streaming")

	// Two places enter the area, one leaves it, and one is deleted.
	p.djangoShell(run[1])
	p.await("SELECT count(*) = 4 FROM places_processed")
	p.await("SELECT count(*) = 0 FROM places_sight")

	// The events of one place wait behind its poisoned event, and those of another do not.
	p.djangoShell(`from places import edit
edit.move(edit.create("n" * 41, 13.40, 52.52).id, 13.4001, 52.52)
edit.create("Tower", 13.41, 52.52)`)
	p.await("SELECT count(*) = 2 AND count(error) = 1 FROM tidegate_inbox.parked")
	p.await("SELECT count(*) = 1 FROM places_sight WHERE name = 'Tower' AND ST_X(geom) = 13.41")
	show, repair, _ := strings.Cut(p.page.commands(t, "When an event fails", 1)[0], "\n")
	p.want(show, "500.*value too long")
	testkit.Exec(t, p.url, "UPDATE tidegate_inbox.parked SET retry_at = NULL WHERE error IS NOT NULL") // as after the last attempt
	p.edit("places/models.py", "max_length=40", "max_length=80")
	p.run(repair)
	p.await("SELECT count(*) = 1 FROM places_sight WHERE length(name) = 41 AND place_version = 2 AND ST_X(geom) = 13.4001")

	// The view takes no removal with a wrong token, with a known id, or that is late and out of date.
	removal := `{"action": "removed", "geometry_status": "missing", "event_version": 0, "feature_id": "` +
		testkit.Value[string](t, p.url, "SELECT id::text FROM places_sight WHERE name = 'Tower'") + `"}`
	known := testkit.Value[string](t, p.url, "SELECT min(msg_id) FROM places_processed")
	p.post(removal, http.Header{"Authorization": {"Bearer wrong"}, "Nats-Msg-Id": {"a"}}, http.StatusUnauthorized)
	p.post(removal, http.Header{"Authorization": {"Bearer secret"}, "Nats-Msg-Id": {known}}, http.StatusNoContent)
	p.post(removal, http.Header{"Authorization": {"Bearer secret"}, "Nats-Msg-Id": {"b"}, "Tidegate-Late": {"repair"}}, http.StatusNoContent)
	p.await("SELECT count(*) = 2 FROM places_sight")

	p.want(p.page.commands(t, "Tests", 1)[0], `Ran 1 test.*\s+OK`)
	p.run("python manage.py makemigrations --check\ntidegate doctor")
}

func TestSQLAlchemyPageWorksAsPrinted(t *testing.T) {
	t.Parallel()
	p := newPythonProject(t)
	p.save("orders.py")
	p.startAlembic()
	p.run(`tidegate init --url "$DATABASE_URL" --nats-url "$NATS_URL" --role tidegate --password-file tidegate.password
tidegate init --sql | psql -q -v ON_ERROR_STOP=1 "$DATABASE_URL"`)
	p.start("exec tidegate run").WaitLog(t, time.Minute, "streaming")

	testkit.Exec(t, p.url, "INSERT INTO orders VALUES (4711, 'placed')")
	p.session("pay(session, 4711)")
	p.await("SELECT state = 'paid' FROM orders")
	m := messages(t, p.nats.JetStream(t), "OUTBOX", 1)[0]
	if m.Subject() != "outbox.order.4711" || m.Headers().Get("Tidegate-Event-Type") != "OrderPaid" {
		t.Errorf("published to %s with %v", m.Subject(), m.Headers())
	}
}

// pythonProject is the folder of a reader of examples/python/README.md, with servers of its own.
type pythonProject struct {
	*shell
	page page // with the addresses of these servers
	url  string
	view string // the URL of Django's view
	nats *testkit.NATSServer
}

func newPythonProject(t *testing.T) *pythonProject {
	t.Helper()
	programs, err := filepath.Abs("../../bin/python/bin")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(programs); err != nil {
		t.Fatalf("%v; run make examples", err)
	}

	pg := testkit.Postgres(t, testkit.Password("hunter2"))
	testkit.Exec(t, pg.URL("postgres"), "CREATE DATABASE app")
	p := &pythonProject{page: readPage(t, "examples/python/README.md"), url: pg.URL("app"), nats: testkit.NATS(t)}

	free, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer free.Close()
	_, port, _ := strings.Cut(free.Addr().String(), ":")
	p.view = "http://127.0.0.1:" + port + "/events"
	database := fmt.Sprint(testkit.Connect(t, p.url).Config().Port)
	addresses := strings.NewReplacer("5432", database, "127.0.0.1:4222", p.nats.Address(), "8080", port)
	for heading, text := range p.page {
		p.page[heading] = addresses.Replace(text)
	}

	variables := strings.Fields(p.page.block(t, "What you need", "sh"))[1:]
	p.shell = newShell(t, append(variables, "PGPASSWORD=hunter2")...)
	for _, name := range []string{"python", "django-admin", "alembic"} {
		p.link(filepath.Join(programs, name), name)
	}
	return p
}

// startDjango creates the page's project, without models.
func (p *pythonProject) startDjango() {
	p.t.Helper()
	p.run(p.page.commands(p.t, "What you need", 2)[1])
	p.save("config/settings.py")
}

// startAlembic creates the tables of orders.py. Alembic is as strict as it can be: it compares defaults, and looks at all schemas.
func (p *pythonProject) startAlembic() {
	p.t.Helper()
	p.save("keep.py")
	p.run("alembic init migrations")
	p.edit("alembic.ini", `(?m)^sqlalchemy.url = .*`, "sqlalchemy.url = "+p.alchemyURL())
	p.edit("migrations/env.py", "target_metadata = None", "import keep, orders\ntarget_metadata = orders.Base.metadata")
	p.edit("migrations/env.py", "connection=connection,",
		"connection=connection, include_object=keep.include_object, compare_server_default=True, include_schemas=True,")
	p.run("alembic revision --autogenerate\nalembic upgrade head")
}

func (p *pythonProject) alchemyURL() string {
	return strings.Replace(p.url, "postgres://", "postgresql+psycopg://", 1)
}

// session runs Python with the names of orders.py, and a session of SQLAlchemy.
func (p *pythonProject) session(code string) {
	p.t.Helper()
	p.write("session.py", fmt.Sprintf("from orders import *\nimport sqlalchemy\nsession = Session(sqlalchemy.create_engine(%q))\n%s\n", p.alchemyURL(), code))
	p.run("python session.py")
}

func (p *pythonProject) djangoShell(code string) {
	p.t.Helper()
	p.write("input", code)
	p.run("python manage.py shell <input")
}

// save writes files of the page, or appends to them if their first line says so.
func (p *pythonProject) save(names ...string) {
	p.t.Helper()
	files := p.page.files()
	for _, name := range names {
		text, found := files[name]
		if !found {
			p.t.Fatalf("the page has no file %s", name)
		}
		if strings.HasPrefix(text, "# "+name+", at its end") {
			text = p.read(name) + text
		}
		p.write(name, text)
	}
}

func (p *pythonProject) read(name string) string {
	p.t.Helper()
	text, err := os.ReadFile(filepath.Join(p.dir, name))
	if err != nil {
		p.t.Fatal(err)
	}
	return string(text)
}

// edit replaces every match of a pattern in a file. There must be one.
func (p *pythonProject) edit(name, pattern, replacement string) {
	p.t.Helper()
	text, old := p.read(name), regexp.MustCompile(pattern)
	if !old.MatchString(text) {
		p.t.Fatalf("%s has no %s:\n%s", name, pattern, text)
	}
	p.write(name, old.ReplaceAllLiteralString(text, replacement))
}

func (p *pythonProject) post(body string, header http.Header, status int) {
	p.t.Helper()
	request, err := http.NewRequestWithContext(p.t.Context(), http.MethodPost, p.view, strings.NewReader(body))
	if err != nil {
		p.t.Fatal(err)
	}
	request.Header = header
	response, err := (&http.Client{Timeout: time.Minute}).Do(request)
	if err != nil {
		p.t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != status {
		p.t.Errorf("the view answers %v with %d, not %d", header, response.StatusCode, status)
	}
}

func (p *pythonProject) await(query string) {
	p.t.Helper()
	testkit.Eventually(p.t, time.Minute, func() bool { return testkit.Value[bool](p.t, p.url, query) }, "%s", query)
}

func (p *pythonProject) want(commands, pattern string) {
	p.t.Helper()
	if out := p.run(commands); !regexp.MustCompile(pattern).MatchString(out) {
		p.t.Errorf("%s does not print %q:\n%s", commands, pattern, out)
	}
}
