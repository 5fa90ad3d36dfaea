package login_test

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// database has a role named gate, which needs a password.
type database struct {
	admin *pgx.Conn
	url   string // of gate, without the password
}

func newDatabase(t *testing.T) database {
	t.Helper()
	at := testkit.Postgres(t, testkit.Password("admin")).PlainDatabase(t)
	testkit.Exec(t, at, "CREATE ROLE gate LOGIN SUPERUSER PASSWORD '"+secret+"'")
	u, err := url.Parse(at)
	must(t, err)
	u.User = url.User("gate")
	return database{testkit.Connect(t, at), u.String()}
}

func (d database) exec(t *testing.T, sql string) {
	t.Helper()
	_, err := d.admin.Exec(t.Context(), sql)
	must(t, err)
}

// rotate changes the password, and ends the role's sessions.
func (d database) rotate(t *testing.T, password string) {
	t.Helper()
	d.exec(t, "ALTER ROLE gate PASSWORD $p$"+password+"$p$")
	d.exec(t, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'gate'")
}

func run(t *testing.T, config string, want int, args ...string) {
	t.Helper()
	code, out := testkit.Binary(t).Run(t, patience, testkit.Call{Args: args, Config: config})
	if code != want || strings.Contains(out, secret) {
		t.Fatalf("%s: exit code %d, want %d and no secret:\n%s", args, code, want, out)
	}
}

func start(t *testing.T, call testkit.Call) *testkit.Process {
	t.Helper()
	p := testkit.Binary(t).Start(t, call)
	p.WaitReady(t, patience)
	return p
}

func waitUnready(t *testing.T, p *testkit.Process, why string) {
	t.Helper()
	testkit.Eventually(t, patience, func() bool {
		status, text := p.Get(t, "/readyz")
		wantText(t, text, "")
		return status == http.StatusServiceUnavailable && strings.Contains(text, why)
	}, "/readyz does not say %q", why)
}

func waitStored(t *testing.T, server *testkit.NATSServer, want uint64, options ...nats.Option) {
	t.Helper()
	js := server.JetStream(t, options...)
	testkit.Eventually(t, patience, func() bool {
		s, err := js.Stream(t.Context(), "OUTBOX")
		return err == nil && s.CachedInfo().State.Msgs == want
	}, "the stream does not hold %d events", want)
}

func TestProcessesSurviveANewPassword(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for kind, key := range map[string]string{"wal": "password_command: [cat, %s]", "poll": "password_file: %s"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			db, server, path := newDatabase(t), testkit.NATS(t), file(t, secret+"wrong")
			db.exec(t, "CREATE EXTENSION postgis")
			config := fmt.Sprintf("source: {kind: %s}\npostgres: {url: %q, "+key+"}\nnats: {url: %q}\n", kind, db.url, path, server.URL()) +
				"http: {ready_grace: 0}\nmonitor: {interval: 1s}\noutboxes: [{table: public.feature_outbox, kind: feature, feature: {table: public.features}}]"
			run(t, config, exitcode.Postgres, "run")
			write(t, path, secret)
			run(t, config, 0, "migrate", "up")
			all := []*testkit.Process{
				start(t, testkit.Call{Args: []string{"run"}, Config: config}),
				start(t, testkit.Call{Args: []string{"maintain", "--every", "1s"}, Config: config}),
			}
			if kind == "wal" {
				free, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
				must(t, err)
				must(t, free.Close())
				at := free.Addr().String()
				all = append(all, start(t, testkit.Call{
					Args: []string{"monitor", "--monitor-listen", at}, Config: config, Env: map[string]string{"TIDEGATE_HTTP_LISTEN": at},
				}))
			}
			const insert = `WITH f AS (INSERT INTO features (geom) VALUES ('SRID=4326;POINT(10 53)') RETURNING id)
				INSERT INTO feature_outbox (feature_id, feature_version, event_type) SELECT id, 1, 'created' FROM f`
			db.exec(t, insert)
			waitStored(t, server, 1)
			db.rotate(t, token)
			db.exec(t, insert)
			for _, p := range all {
				waitUnready(t, p, "28P01")
			}
			write(t, path, token)
			waitStored(t, server, 2)
			for _, p := range all {
				p.WaitReady(t, patience)
				wantText(t, p.Log(), "28P01")
			}
			run(t, config, 0, "verify")
		})
	}
}

// natsLogin returns the keys of nats for a way to log in, new credentials for the server and a client, and a function that writes them to dir.
func natsLogin(t *testing.T, way, dir, password string) (keys string, server testkit.NATSOption, client []nats.Option, save func(url string)) {
	t.Helper()
	path := dir + "/secret"
	save = func(string) { write(t, path, password) }
	switch way {
	case "password":
		return "user: gate, password_file: " + path, testkit.NATSUser("gate", password), nil, save
	case "token":
		return "token_file: " + path, testkit.NATSToken(password), nil, save
	case "url":
		return "url_file: " + path, testkit.NATSUser("gate", password), nil, func(url string) { write(t, path, url) }
	case "nkey":
		pair, err := nkeys.CreateUser()
		must(t, err)
		public, _ := pair.PublicKey()
		seed, _ := pair.Seed()
		password = string(seed)
		return "nkey_file: " + path, testkit.NATSNKey(public), []nats.Option{nats.Nkey(public, pair.Sign)}, save
	}
	c := testkit.NewCerts(t, "gate")
	return fmt.Sprintf("tls: {ca: %[1]s/ca, cert: %[1]s/cert, key: %[1]s/key}", dir), testkit.NATSTLS(c), nil, func(string) {
		for name, pem := range map[string][]byte{"/ca": c.CA, "/cert": c.ClientCert, "/key": c.ClientKey} {
			write(t, dir+name, string(pem))
		}
	}
}

func TestBridgeSurvivesNewNATSCredentials(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for way, tc := range map[string]struct{ kind, why string }{
		"password": {"wal", "Authorization"}, "token": {"poll", "Authorization"}, "url": {"wal", "Authorization"},
		"nkey": {"poll", "Authorization"}, "tls": {"wal", "certificate"},
	} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			db, dir := testkit.SharedPostgres(t).PlainDatabase(t), t.TempDir()
			keys, option, _, save := natsLogin(t, way, dir, secret+"1")
			server := testkit.NATS(t, option)
			save(server.URL())
			if way != "url" {
				keys += fmt.Sprintf(", url: %q", server.BareURL())
			}
			config := fmt.Sprintf("source: {kind: %s}\npostgres: {url: %q}\nslot: {name: %s}\nnats: {%s}\nhttp: {ready_grace: 0}", tc.kind, db, way, keys)
			run(t, config, 0, "migrate", "up")
			bridge := start(t, testkit.Call{Args: []string{"run"}, Config: config})
			_, option, client, save := natsLogin(t, way, dir, secret+"2")
			server.Reconfigure(t, option)
			waitUnready(t, bridge, tc.why)
			testkit.Exec(t, db, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('boat', '1', 'Moved', '1')")
			testkit.Eventually(t, patience, func() bool { return strings.Count(server.Log(), "[ERR]") > 3 }, "the bridge does not retry")
			save(server.URL())
			waitStored(t, server, 1, client...)
			bridge.WaitReady(t, patience)
			wantText(t, bridge.Log(), "nats connection restored")
		})
	}
}
