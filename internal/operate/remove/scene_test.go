package remove

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// scene has the source app, whose outbox, publication and stream have the same name. No bridge runs: a test writes the records itself.
// In its SQL and configuration, {db} stands for the database and for the source's slot, and {bridge} for the bridge's role.
type scene struct {
	*testing.T
	adminURL string
	admin    *pgx.Conn
	js       jetstream.JetStream
	names    *strings.Replacer
	// connected lends its connections to the removals of blank.
	connected *Removal
	// proxy stands between each removal and NATS.
	proxy *testkit.Proxy
	// status answers at http.listen.
	status *http.ServeMux
}

const sceneConfig = `
source: {name: app, kind: wal}
postgres: {url: "{postgres}"}
nats: {url: "{nats}"}
http: {listen: "{listen}"}
slot: {name: {db}, publication: app, snapshot: publish}
streams: [{name: app, create: true}]
outboxes: [{table: public.app, stream: app, subject: "app.{aggregate_type}"}]
`

var quiet = slog.New(slog.DiscardHandler)

func newScene(t *testing.T) *scene {
	t.Parallel()
	nats := testkit.NATS(t)
	s := &scene{T: t, adminURL: testkit.SharedPostgres(t).PlainDatabase(t), js: nats.JetStream(t), status: http.NewServeMux()}
	s.admin = testkit.Connect(t, s.adminURL)
	s.proxy = testkit.NewProxy(t, nats.Address())
	listener := httptest.NewServer(s.status)
	t.Cleanup(listener.Close)

	login, err := url.Parse(s.adminURL)
	s.must(err)
	db := path.Base(login.Path)
	login.User = url.UserPassword("role_"+db, "secret")
	s.names = strings.NewReplacer("{db}", db, "{bridge}", "role_"+db,
		"{postgres}", login.String(), "{nats}", "nats://"+s.proxy.Address(), "{listen}", listener.Listener.Addr().String())

	s.exec(`SET synchronous_commit = on; CREATE ROLE {bridge} LOGIN REPLICATION PASSWORD 'secret';
		CREATE TABLE app (id bigserial PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload jsonb,
			created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
		GRANT SELECT ON app TO {bridge}; CREATE PUBLICATION app FOR TABLE app; ALTER PUBLICATION app OWNER TO {bridge}`)

	r := &Removal{}
	s.connected, err = r.read(t.Context(), s.config(), quiet, r.connect, r.inspect)
	s.must(err)
	t.Cleanup(func() { r.Close(context.WithoutCancel(t.Context())) })
	_, err = r.conn.EnsureParkedBucket(t.Context(), 1, false, parking.Prefixes("app")...)
	s.must(err)
	_, err = publish.OpenCheckpoints(t.Context(), r.conn, 1, jetstream.FileStorage) // each read of a missing bucket would wait for it
	s.must(err)
	s.must(r.readOwner(t.Context()))
	return s
}

func (s *scene) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scene) exec(sql string) {
	s.Helper()
	_, err := s.admin.Exec(s.Context(), s.names.Replace(sql))
	s.must(err)
}

// list returns the sorted values of a query's only column.
func (s *scene) list(query string) string {
	s.Helper()
	rows, _ := s.admin.Query(s.Context(), s.names.Replace(query)) // CollectRows returns the error
	values, err := pgx.CollectRows(rows, pgx.RowTo[string])
	s.must(err)
	slices.Sort(values)
	return strings.Join(values, " ")
}

// config loads the configuration. edits are pairs of an old and a new text.
func (s *scene) config(edits ...string) *config.Config {
	s.Helper()
	file := filepath.Join(s.TempDir(), "tidegate.yaml")
	s.must(os.WriteFile(file, []byte(s.names.Replace(strings.NewReplacer(edits...).Replace(sceneConfig))), 0o600))
	cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
	s.must(err)
	return cfg
}

// blank returns a connected removal with an empty plan and a proven owner, on which a test runs single stages.
func (s *scene) blank(edits ...string) *Removal {
	s.Helper()
	src, err := source.New(s.config(edits...), quiet)
	s.must(err)
	c := s.connected
	return &Removal{Plan: Plan{Source: "app", neededAt: map[string][]Moment{}}, source: src, sql: c.sql, conn: c.conn, server: new(*c.server), here: c.here}
}

// blankReset is blank for a reset.
func (s *scene) blankReset(edits ...string) *Removal {
	r := s.blank(edits...)
	r.adminURL, r.admin = s.adminURL, s.admin
	return r
}

// read is Read without named streams. The test closes the result when it ends.
func (s *scene) read() *Removal {
	s.Helper()
	r, err := Read(s.Context(), s.config(), quiet, nil)
	s.must(err)
	s.Cleanup(func() { r.Close(context.WithoutCancel(s.Context())) })
	return r
}

// saveCheckpoint writes the checkpoint of a bridge that has read the source's slot on this server. edit may be nil.
func (s *scene) saveCheckpoint(name string, edit func(*publish.Checkpoint)) {
	s.Helper()
	c := s.connected
	cp := &publish.Checkpoint{Source: name, Server: c.here.Encode()}
	cp.Identity = publish.Identity{SystemID: c.server.SystemID, DatabaseOID: c.server.DatabaseOID, Database: c.server.Database, Slot: c.source.Slot.Slot}
	if edit != nil {
		edit(cp)
	}

	checkpoints, err := publish.OpenCheckpoints(s.Context(), c.conn, 1, jetstream.FileStorage)
	s.must(err)
	_, err = checkpoints.Load(s.Context(), name)
	s.must(err)
	s.must(checkpoints.Save(s.Context(), slotlock.None, cp))
}

// withSlot gives the source a slot, and a checkpoint that proves whose it is.
func (s *scene) withSlot() *scene {
	s.exec("SELECT pg_create_logical_replication_slot('{db}', 'pgoutput')")
	s.saveCheckpoint("app", nil)
	return s
}

// put writes a key of the bucket of parked rows.
func (s *scene) put(key, value string) {
	s.Helper()
	_, err := s.js.Publish(s.Context(), "$KV."+publish.ParkedBucket+"."+key, []byte(value))
	s.must(err)
}

// keys returns the sorted keys of the bucket of parked rows.
func (s *scene) keys() []string {
	s.Helper()
	stream, err := s.js.Stream(s.Context(), publish.ParkedStream)
	s.must(err)
	info, err := stream.Info(s.Context(), jetstream.WithSubjectFilter(">"))
	s.must(err)

	var keys []string
	for _, subject := range slices.Sorted(maps.Keys(info.State.Subjects)) {
		keys = append(keys, strings.TrimPrefix(subject, "$KV."+publish.ParkedBucket+"."))
	}
	return keys
}

func (s *scene) hasCheckpoint(name string) bool {
	s.Helper()
	cp, err := s.connected.conn.ReadCheckpoint(s.Context(), name)
	s.must(err)
	return cp != nil
}

// refused is the outcome of a removal that must not go on, even with --force.
const refused = "refused"

// outcome returns refused, another error, or the steps and the number of risks. A step that is left to the user has "you: " before it.
func outcome(r *Removal, err error) string {
	switch {
	case exitcode.Code(err) == exitcode.Usage:
		return refused
	case err != nil:
		return err.Error()
	}

	var steps []string
	for _, step := range r.Steps {
		what, _, _ := strings.Cut(step.What, ",")
		if step.ByHand {
			what = "you: " + what
		}
		steps = append(steps, what)
	}
	return fmt.Sprintf("%s; risks: %d", cmp.Or(strings.Join(steps, ", "), "nothing"), len(r.Risks))
}

// want runs stages until one fails, and checks the outcome.
func (s *scene) want(when, want string, r *Removal, stages ...func(context.Context) error) {
	s.Helper()
	var err error
	for _, stage := range stages {
		if err == nil {
			err = stage(s.Context())
		}
	}
	if got := outcome(r, err); got != s.names.Replace(want) {
		s.Errorf("%s: got %q, want %q; risks %q, error %v", when, got, s.names.Replace(want), r.Risks, err)
	}
}
