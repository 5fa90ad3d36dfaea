package acceptance_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

const existingTables = `
	CREATE SCHEMA shop; CREATE SCHEMA "Geo";
	CREATE TABLE shop.outboxevent (id uuid PRIMARY KEY, aggregatetype varchar(255) NOT NULL, aggregateid varchar(255) NOT NULL, type varchar(255) NOT NULL, payload jsonb);
	CREATE TABLE "Geo".parcels (gid int PRIMARY KEY, shape geometry(Point, 25833), revision int NOT NULL);
	CREATE TABLE "Geo".parcel_outbox (id bigserial PRIMARY KEY, parcel_id int NOT NULL, parcel_version int NOT NULL, action text NOT NULL);
	CREATE TABLE "Geo".lots (tenant text, "Lot No" int, outline geometry, revision int NOT NULL, PRIMARY KEY (tenant, "Lot No"));
	CREATE TABLE "Geo".lot_outbox (id bigserial PRIMARY KEY, lot_id text[] NOT NULL, lot_version int NOT NULL, action text NOT NULL);
	CREATE TABLE shop.orders (id bigint PRIMARY KEY, payload jsonb)`

// TestInitOutputWorksForAnExistingDatabase sets up a database that has a Debezium outbox and outboxes that refer to PostGIS
// tables, with init --url, init --sql, init --nats and run. The output of init is used unchanged, and no column is added.
func TestInitOutputWorksForAnExistingDatabase(t *testing.T) {
	t.Parallel()
	bin, pg := testkit.Binary(t), testkit.SharedPostgres(t)
	s := &system{pg: pg, url: pg.Database(t), bin: bin}
	testkit.Exec(t, s.url, existingTables)
	s.role = leastprivilege.New(t, pg, s.url)
	file := filepath.Join(t.TempDir(), "tidegate.yaml")
	command := func(args ...string) string {
		t.Helper()
		code, out := bin.Run(t, 20*time.Second, testkit.Call{Args: append(args, "--config", file)})
		if code != 0 {
			t.Fatalf("%v ended with %d: %s", args, code, out)
		}
		return out
	}
	command("init", "--url", s.url, "--role", s.role.Name, "-o", file)
	testkit.AddNoColumn(t, file)
	command("config", "check")
	grants := command("init", "--sql")
	testkit.Exec(t, s.url, grants)
	testkit.Exec(t, s.url, grants)
	server := testkit.NATS(t, testkit.NATSConf("no_auth_user: anyone\nTIDEGATE_NATS_PASSWORD: hunter2\nTIDEGATE_OPERATOR_PASSWORD: operator\n"+strings.Replace(command("init", "--nats"),
		"users: [", "users: [ { user: anyone, password: anyone }", 1)))
	s.role.Watch(t, server)
	s.nats, s.js = server, server.JetStream(t)

	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	p := bin.Start(t, testkit.Call{Args: []string{"run"}, Config: string(text), Env: change{
		"TIDEGATE_NATS_URL": server.BareURL(), "TIDEGATE_NATS_USER": "tidegate", "TIDEGATE_NATS_PASSWORD": "hunter2",
	}})
	p.WaitLog(t, 30*time.Second, `"msg":"streaming"`)
	testkit.Exec(t, s.url, `INSERT INTO shop.outboxevent SELECT gen_random_uuid(), 'order', 'o' || i, 'placed', '{"n": 1}' FROM generate_series(1, 20) i`)
	testkit.Exec(t, s.url, `INSERT INTO "Geo".parcels SELECT i, ST_Transform('SRID=4326;POINT(13.405 52.525)'::geometry, 25833), 1 FROM generate_series(1, 10) i;
		INSERT INTO "Geo".parcel_outbox (parcel_id, parcel_version, action) SELECT gid, 1, 'surveyed' FROM "Geo".parcels`)
	testkit.Exec(t, s.url, `INSERT INTO "Geo".lots VALUES ('acme', 12, 'SRID=4326;POINT(13.405 52.525)', 1);
		INSERT INTO "Geo".lot_outbox (lot_id, lot_version, action) VALUES (ARRAY['acme', '12'], 1, 'split')`)
	testkit.Eventually(t, 20*time.Second, func() bool { return s.messages(t) >= 31 }, "the rows arrive")
	testkit.Exec(t, s.url, `INSERT INTO shop.outboxevent VALUES (gen_random_uuid(), 'order', 'large', 'placed', to_jsonb(repeat('x', 1200000)))`)
	asOperator := func(args ...string) string {
		t.Helper()
		_, out := bin.Run(t, 20*time.Second, testkit.Call{Args: args, Config: string(text), Env: change{
			"TIDEGATE_NATS_URL": server.BareURL(), "TIDEGATE_NATS_USER": "tidegate_operator", "TIDEGATE_NATS_PASSWORD": "operator",
		}})
		return out
	}
	testkit.Eventually(t, 20*time.Second, func() bool { return strings.Contains(asOperator("parked"), "shop.outboxevent") }, "the operator can list the parked row")
	if out := asOperator("parked", "discard", "--all", "--yes"); !strings.Contains(out, "Discarded 1 row") {
		t.Errorf("the operator cannot discard a row: %s", out)
	}
	stop(t, p)
	count := map[string]int{}
	for _, m := range s.readStream(t, "OUTBOX") {
		kind := strings.TrimRight(m.Subject, "0123456789") // without the id of an order
		if kind != "outbox.order.o" {
			kind = m.Subject
		}
		count[kind]++
		if kind == m.Subject && !contains(string(m.Data), `"geometry_status":"ok"`) {
			t.Errorf("%s has no geometry: %s", m.Subject, m.Data)
		}
	}
	if len(count) != 3 || count["geo.lots.split.15.4.3.5.2.2.1.1.0"] != 1 || count["outbox.order.o"] != 20 || count["geo.parcels.surveyed.15.4.3.5.2.2.1.1.0"] != 10 {
		t.Errorf("subjects %v", count)
	}
	if n := testkit.Value[int](t, s.url, "SELECT count(*)::int FROM pg_class WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace AND relname <> 'spatial_ref_sys'"); n != 0 {
		t.Errorf("%d tables were created in addition to the application's", n)
	}
}

// TestEveryGrantedNATSPermissionIsUsed records what doctor requests before the first start, and what the bridge publishes during the
// first start, a start that adds a subject, and one after a kill. Every permission that init --nats prints must be used. All other
// tests show that none is missing.
func TestEveryGrantedNATSPermissionIsUsed(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	used := make(chan *nats.Msg, 1<<16)
	nc := s.nats.Connect(t)
	for _, subject := range []string{"$JS.API.>", "$KV.>", "$SYS.REQ.USER.INFO", "outbox.>", "more.>"} {
		if _, err := nc.ChanSubscribe(subject, used); err != nil {
			t.Fatal(err)
		}
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	if code, out := s.bin.Run(t, time.Minute, testkit.Call{Args: []string{"doctor"}, Config: s.config}); code != 0 {
		t.Errorf("doctor ended with %d:\n%s", code, out)
	}
	s.runOnce(t)
	wider := outboxes(`[{"table": "public.outbox", "subject": "more.{aggregate_id}"}]`)
	p := s.startWith(t, wider)
	s.insert(t, 20)
	s.awaitStored(t, 20*time.Second)
	testkit.Exec(t, s.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'big', 'placed', to_jsonb(repeat('x', 1100000)))")
	s.awaitParked(t, 1)
	s.wantOutput(t, "Discarded 1 row", "parked", "discard", "--all", "--yes")
	testkit.Exec(t, s.url, "DELETE FROM outbox WHERE aggregate_id = 'big'")
	s.insert(t, 2)
	s.awaitStored(t, 20*time.Second)
	stop(t, p)
	p = s.startWith(t, wider) // removes the parts of the large row, which the bucket no longer needs
	js := s.nats.JetStream(t)
	testkit.Eventually(t, 20*time.Second, func() bool {
		bucket, err := js.Stream(t.Context(), "KV_tidegate_parked")
		if err != nil {
			return false
		}
		info, err := bucket.Info(t.Context(), jetstream.WithSubjectFilter("$KV.tidegate_parked.part.>"))
		return err == nil && len(info.State.Subjects) == 0
	}, "the parts are removed")
	s.insert(t, 2)
	s.awaitStored(t, 20*time.Second)
	p.Kill(t)
	s.insert(t, 2)
	s.wantRecovery(t, wider)
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	var seen []string
	for len(used) > 0 {
		seen = append(seen, (<-used).Subject)
	}
	for _, allowed := range leastprivilege.Permissions(t, s.config, wider).Publish {
		if strings.Contains(allowed.Name, ".DIRECT.GET.") || strings.Contains(allowed.Name, ".CONSUMER.LIST.") {
			continue // used only behind a leaf node, and with retention interest
		}
		if !slices.ContainsFunc(seen, func(subject string) bool { return matches(allowed.Name, subject) }) {
			t.Errorf("%s (%s) is granted but not used", allowed.Name, allowed.For)
		}
	}
}

// matches reports whether a NATS subject pattern matches a subject.
func matches(pattern, subject string) bool {
	expression := strings.NewReplacer(`\*`, `[^.]+`, `>`, `.+`).Replace(regexp.QuoteMeta(pattern))
	return regexp.MustCompile("^" + expression + "$").MatchString(subject)
}
