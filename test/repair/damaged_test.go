package repair_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The stream forgets ids at once, so that it stores every repeated row.
const (
	onlyMade      = ", only: {event_type: [made]}"
	damagedConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX, duplicate_window: 100ms, max_age: 0}, {name: SECOND, max_age: 0}]
outboxes:
  - {table: public.outbox, stream: OUTBOX, published: sent_at` + onlyMade + `}
  - {table: public.second, stream: SECOND, subject: 'second.{aggregate_id}', published: sent_at}
retention: {keep: 1h}
`
	// Another relay has published the first row. The table committed keeps all later ones, and the view deleted has those that are gone.
	damagedSetup = `
DROP TABLE outbox;
CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), seq bigserial UNIQUE, aggregate_type text NOT NULL DEFAULT 'order', aggregate_id text NOT NULL,
	event_type text NOT NULL DEFAULT 'made', payload jsonb DEFAULT '{}', created_at timestamptz NOT NULL DEFAULT now() - '3 days'::interval, sent_at timestamptz);
CREATE TABLE second (LIKE outbox INCLUDING ALL);
INSERT INTO outbox (aggregate_id, created_at, sent_at) VALUES ('before', now() - '1 minute'::interval, now());
CREATE TABLE committed (seq bigint, id uuid, aggregate_type text, aggregate_id text);
CREATE VIEW deleted AS SELECT * FROM committed c WHERE NOT EXISTS (SELECT FROM outbox o WHERE o.id = c.id);
CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	INSERT INTO committed VALUES (NEW.seq, NEW.id, NEW.aggregate_type, NEW.aggregate_id);
	RETURN NULL; END $$;
CREATE TRIGGER record AFTER INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION record()`
	outboxTable = "public.outbox"
)

// effect is what a damaged record does to a bridge that starts.
type effect int

const (
	endsBridge effect = iota
	stopsOutbox
	stopsNothing
	// isBegunAnew also stops nothing, and needs no step from an operator.
	isBegunAnew
)

// damage is one kind of record.
type damage struct {
	name  string
	modes []env.Mode
	// key returns the key, after it has brought about the state that the record protects. The bridge runs before, and is stopped after.
	key    func(*damagedSource) string
	effect effect
	// command meets the record before a bridge starts with it.
	command []string
	// parked is the number of rows that stay parked.
	parked int
}

func damages() []damage {
	slot, polling, both := []env.Mode{env.Slot}, []env.Mode{env.Mark}, []env.Mode{env.Slot, env.Mark}
	at := func(key string) func(*damagedSource) string { return func(*damagedSource) string { return key } }
	return []damage{
		{name: "boundary", modes: slot, key: (*damagedSource).widenFilter, effect: stopsNothing, command: []string{"verify"}},
		{name: "batch", modes: polling, key: (*damagedSource).interruptBatch, effect: stopsOutbox, command: []string{"recover"}},
		{name: "verified", modes: slot, key: (*damagedSource).passOverRow, effect: isBegunAnew},
		{name: "consumers", modes: both, key: at(parking.ConsumersKey("app")), effect: isBegunAnew},
		{name: "takeover", modes: both, key: at(parking.TakeoverKey("app", outboxTable)), effect: isBegunAnew, command: []string{"verify", "--repair"}},
		{name: "gap", modes: both, key: (*damagedSource).openGap, effect: stopsNothing, command: []string{"recover"}},
		{name: "ids", modes: slot, key: at(parking.IDsKey("app", outboxTable)), effect: endsBridge, command: []string{"verify", "--repair"}},
		{name: "ids", modes: polling, key: at(parking.IDsKey("app", outboxTable)), effect: stopsOutbox, command: []string{"verify", "--repair"}},
		{name: "contest", modes: both, key: at(parking.ContestKey("app")), effect: stopsNothing, command: []string{"recover"}},
		{name: "mapping", modes: polling, key: at(parking.MappingKey("app", outboxTable)), effect: stopsOutbox, command: []string{"recover"}},
		{name: "stream", modes: polling, key: at(parking.StreamRecordKey("app", env.Stream)), effect: endsBridge, command: []string{"recover"}},
		{name: "owner", modes: polling, key: at(parking.OwnerKey("app")), effect: endsBridge, command: []string{"recover"}},
		{name: "polled", modes: both, key: at(parking.PolledKey("app")), effect: endsBridge},
		{name: "settled", modes: both, key: at("answer.app.settled"), effect: endsBridge, command: []string{"parked", "list"}},
		{name: "request", modes: both, key: at(parking.PublishingKey("app")), effect: stopsNothing},
		{name: "answer", modes: both, key: (*damagedSource).requestRedelivery, effect: stopsNothing},
		{name: "row", modes: both, key: (*damagedSource).parkRow, effect: endsBridge, command: []string{"parked", "list"}, parked: 1},
		{name: "checkpoint", modes: slot, key: at(env.Source), effect: endsBridge, command: []string{"recover"}},
	}
}

// Each record is damaged while it matters: were it deleted or taken for absent, a row would be deleted unsent or sent again.
func TestDamagedRecordIsNamedAndItsStepCostsNoRow(t *testing.T) {
	values := []string{"garbage", `{"of":{"table":16`, "[1]"}
	for i, d := range damages() {
		for _, mode := range d.modes {
			t.Run(d.name+"/"+mode.String(), func(t *testing.T) {
				if !slices.Contains([]string{"boundary", "batch", "verified"}, d.name) {
					testkit.Long(t)
				}
				t.Parallel()
				newDamagedSource(t, mode).meet(d, values[(i+int(mode))%len(values)])
			})
		}
	}
}

func TestRunningBridgeWaitsForTheStepOfADamagedRecord(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := newDamagedSource(t, env.Mark)
	for _, key := range []string{parking.StreamRecordKey("app", env.Stream), parking.MappingKey("app", outboxTable), parking.OwnerKey("app"), s.batchKey()} {
		s.put(publish.ParkedBucket, key, "garbage")
		s.insert(outboxTable)
		testkit.Eventually(t, time.Minute, s.reportsDamage, "the bridge reports %s", key)
		hint := hintAbout(t, s.bridge.Log(), key)
		status := testkit.Call{Args: []string{"status", "--bridge", s.bridge.URL("")}, Config: s.Config}
		if _, out := s.Program.Run(t, commandTimeout, status); !strings.Contains(out, hint) {
			t.Errorf("the status lacks the step for %s:\n%s", key, out)
		}
		s.follow(hint)
		testkit.Eventually(t, time.Minute, func() bool { return !s.reportsDamage() }, "the bridge no longer reports %s", key)
		s.publishRow(outboxTable)
	}
	wantEachRowOnce(t, s.System)
}

func TestRunningBridgeBeginsDamagedVerificationAnewAndKeepsMissingRows(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := newDamagedSource(t, env.Slot)
	key := s.passOverRow()
	s.put(publish.ParkedBucket, key, "null")
	s.maintain()
	testkit.Eventually(t, time.Minute, func() bool { return !strings.Contains(s.maintain(), key) }, "maintain works again")
	run(t, s.System, 0, "verify", "--repair")
	wantEachRowOnce(t, s.System)
}

// Only a retry, and a command that shows the row, read its parts. Polling stores none, because the row stays in its table.
func TestDamagedPartIsNamedAndItsStepCostsNoRow(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := newDamagedSource(t, env.Slot)
	name := strings.TrimPrefix(s.parkRow(), parking.BucketKey("app", ""))
	s.stop()
	s.put(publish.ParkedBucket, "part.app."+name+".0", "garbage")
	s.follow(hintAbout(t, run(t, s.System, 6, "parked", "show", name), "part.app."+name))
	s.bridge = s.Start(t)
	s.publishRow(outboxTable)
	s.maintain()
	run(t, s.System, 0, "parked", "show", env.Parked(t, s.Admin, env.Source)[0].Name)
	if report := s.Compare(t); report.Missing != 1 || report.Duplicate+report.Extra > 0 {
		t.Errorf("with one parked row: %v", report)
	}
}

// damagedSource is a source with two outboxes, of which the first has published rows that are old enough for tidegate maintain.
type damagedSource struct {
	*env.System
	t      *testing.T
	bridge *testkit.Process
	// window holds the flags with which a repair selects the unsent rows.
	window []string
}

func newDamagedSource(t *testing.T, mode env.Mode) *damagedSource {
	s := &damagedSource{t: t, System: env.New(t, env.Options{
		Mode: mode, Config: damagedConfig, Setup: damagedSetup, Table: rowsOf("committed"), NATS: []testkit.NATSOption{testkit.NATSMaxPayload(1 << 16)},
	})}
	s.Env = map[string]string{}
	if !mode.Polls() {
		s.Env["TIDEGATE_SLOT_VERIFY_INTERVAL"] = "1s"
	}
	s.AcceptTakeover(t)
	s.bridge = s.Start(t)
	s.publishRow(outboxTable)
	s.publishRow(outboxTable)
	return s
}

func rowsOf(relation string) audit.Table {
	table := audit.Outbox(env.Source)
	table.From = "public." + relation
	return table
}

// meet damages a record, and does what the program then prints.
func (s *damagedSource) meet(d damage, value string) {
	t := s.t
	key := d.key(s)

	// verify first waits until the slot has confirmed all WAL, and even an idle PostgreSQL writes some now and then.
	needsBridge := !s.Mode.Polls() && slices.Contains(d.command, "verify") && d.effect != endsBridge
	if !needsBridge {
		s.stop()
	}
	bucket := publish.ParkedBucket
	if key == env.Source {
		bucket = publish.Bucket
	}
	s.put(bucket, key, value)
	names := "key " + key + " of KV bucket " + bucket
	if d.command != nil {
		if out := run(t, s.System, 6, d.command...); !strings.Contains(out, names) {
			t.Errorf("%v does not name the record:\n%s", d.command, out)
		}
	}
	s.stop()

	if d.effect == stopsOutbox {
		s.insert(outboxTable)
	}
	s.bridge = s.Launch(t)
	s.bridge.WaitLog(t, time.Minute, names)
	if d.effect == endsBridge {
		if code := s.bridge.Wait(t, time.Minute); code != 6 {
			t.Fatalf("the bridge has ended with code %d", code)
		}
	} else {
		s.publishRow("public.second")
		if d.effect != stopsOutbox {
			s.publishRow(outboxTable)
		}
		s.maintain()
	}
	if d.effect != isBegunAnew {
		s.follow(hintAbout(t, s.bridge.Log(), names))
	}

	if !s.bridge.Running() {
		s.bridge = s.Start(t)
	}
	s.publishRow(outboxTable)
	if out := s.maintain(); strings.Contains(out, names) {
		t.Errorf("the record is still damaged:\n%s", out)
	}
	run(t, s.System, 0, append([]string{"verify", "--repair"}, s.window...)...)
	if report := s.Compare(t); report.Missing != d.parked || report.Duplicate+report.Extra > 0 || len(env.Parked(t, s.Admin, env.Source)) != d.parked {
		t.Errorf("with %d parked rows: %v", d.parked, report)
	}
	testkit.Eventually(t, time.Minute, func() bool { return !s.reportsDamage() }, "the bridge no longer reports the record")
}

func (s *damagedSource) reportsDamage() bool {
	return s.bridge.Metric(s.t, "tidegate_restriction", `name="record"`) > 0
}

// hintAbout returns the first hint of a log that belongs to a message with some text.
func hintAbout(t *testing.T, log, text string) string {
	t.Helper()
	for line := range strings.Lines(log) {
		var entry struct{ Hint string }
		if strings.Contains(line, text) && json.Unmarshal([]byte(line), &entry) == nil && entry.Hint != "" {
			return entry.Hint
		}
	}
	_, hint, found := strings.Cut(log, "what to do: ")
	if !found || !strings.Contains(log, text) {
		t.Fatalf("no hint about %s:\n%s", text, log)
	}
	return hint
}

// follow does what a hint says, and what tidegate recover then advises.
func (s *damagedSource) follow(hint string) {
	t := s.t
	t.Log(hint)
	command := regexp.MustCompile(`nats kv (put|del) (\S+) ([^ ;]+)(?: '([^']*)')?( && tidegate recover)?`).FindStringSubmatch(hint)
	switch {
	case command == nil:
		t.Fatal("the hint has no command")
	case command[1] == "put":
		s.put(command[2], command[3], command[4])
	default:
		if err := s.kv(command[2]).Delete(t.Context(), command[3]); err != nil {
			t.Fatal(err)
		}
	}
	if command[5] != "" {
		code, plan := s.Program.Run(t, commandTimeout, testkit.Call{Args: []string{"recover"}, Config: s.Config})
		t.Log(plan)
		if code != 0 {
			run(t, s.System, 0, "recover", "--yes")
		}
	}
	if strings.Contains(hint, "restart the bridge") {
		s.stop()
	}
}

// maintain runs tidegate maintain, and fails the test if that has deleted a row which the stream lacks.
func (s *damagedSource) maintain() (output string) {
	s.t.Helper()
	url := strings.Replace(s.Role.URL, s.Role.Name, s.Role.Name+"_maintain", 1)
	code, output := s.Program.Run(s.t, commandTimeout, testkit.Call{Args: []string{"maintain", "--postgres-url", url}, Config: s.Config})
	report := testkit.Compare(s.t, s.URL, s.NATS, env.Stream, rowsOf("deleted"))
	s.t.Logf("maintain has ended with code %d, and %d rows are deleted:\n%s", code, report.Committed, output)
	if report.Missing > 0 {
		s.t.Fatalf("%d deleted rows were not published", report.Missing)
	}
	return output
}

func (s *damagedSource) stop() {
	if s.bridge.Running() {
		env.Stop(s.t, s.bridge)
	}
}

func (s *damagedSource) kv(bucket string) jetstream.KeyValue {
	kv, err := s.JS.KeyValue(s.t.Context(), bucket)
	if err != nil {
		s.t.Fatal(err)
	}
	return kv
}

func (s *damagedSource) put(bucket, key, value string) uint64 {
	revision, err := s.kv(bucket).PutString(s.t.Context(), key, value)
	if err != nil {
		s.t.Fatal(err)
	}
	return revision
}

func (s *damagedSource) insert(table string) (id string) {
	return testkit.Value[string](s.t, s.URL, "INSERT INTO "+table+" (aggregate_id) VALUES ('1') RETURNING id::text")
}

// publishRow inserts a row, and waits until it is marked or confirmed.
func (s *damagedSource) publishRow(table string) {
	s.t.Helper()
	id := s.insert(table)
	if !s.Mode.Polls() {
		s.AwaitConfirmed(s.t, time.Minute)
		return
	}
	testkit.Eventually(s.t, time.Minute, func() bool {
		return testkit.Value[bool](s.t, s.URL, "SELECT sent_at IS NOT NULL FROM "+table+" WHERE id = $1", id)
	}, "a new row of %s is marked", table)
}

// insertDraft inserts a row that the filter leaves out.
func (s *damagedSource) insertDraft() {
	testkit.Exec(s.t, s.URL, "INSERT INTO outbox (aggregate_id, event_type) VALUES ('draft', 'drafted')")
	s.AwaitConfirmed(s.t, time.Minute)
}

// widenFilter leaves a row that only the boundary shows to be unsent.
func (s *damagedSource) widenFilter() string {
	s.insertDraft()
	s.stop()
	s.Config = strings.Replace(s.Config, onlyMade, "", 1) + "slot: {snapshot: skip}\n" // with this, a missing boundary would be derived without the row
	s.window = []string{"--all"}
	s.bridge = s.Start(s.t)
	s.AwaitConfirmed(s.t, time.Minute)
	return parking.BoundaryKey(env.Source, outboxTable)
}

// passOverRow leaves a row that only verification shows to be unsent. The bridge ignores a later transaction's update.
func (s *damagedSource) passOverRow() string {
	testkit.Exec(s.t, s.URL, "INSERT INTO outbox (aggregate_id, event_type) VALUES ('draft', 'drafted'); COMMIT; UPDATE outbox SET event_type = 'made' WHERE aggregate_id = 'draft'")
	key := parking.VerifiedKey(env.Source, outboxTable)
	testkit.Eventually(s.t, time.Minute, func() bool {
		entry, err := s.kv(publish.ParkedBucket).Get(s.t.Context(), key)
		return err == nil && strings.Contains(string(entry.Value()), `"missing"`)
	}, "verification finds the row missing")
	return key
}

// interruptBatch leaves stored rows without their marks.
func (s *damagedSource) interruptBatch() string {
	s.stop()
	testkit.Exec(s.t, s.URL, "UPDATE outbox SET sent_at = NULL WHERE aggregate_id = '1'")
	return s.batchKey()
}

// batchKey returns the key of the only partition that has had rows.
func (s *damagedSource) batchKey() string {
	for part := range outboxsql.Partitions {
		key := parking.PollKey(env.Source, outboxTable, part)
		if _, err := s.kv(publish.ParkedBucket).Get(s.t.Context(), key); err == nil {
			return key
		}
	}
	s.t.Fatal("there is no batch record")
	return ""
}

// openGap leaves rows that only a gap shows to be missing.
func (s *damagedSource) openGap() string {
	s.stop()
	if s.Mode.Polls() {
		backup := s.NATS.Backup(s.t)
		s.bridge = s.Start(s.t)
		s.publishRow(outboxTable)
		testkit.Exec(s.t, s.URL, "UPDATE outbox SET created_at = now() WHERE seq = (SELECT max(seq) FROM outbox)") // with polling, no gap keeps a marked row
		s.NATS.Restore(s.t, backup)
		s.bridge.Wait(s.t, time.Minute)
	} else {
		s.insert(outboxTable)
		testkit.Exec(s.t, s.URL, "SELECT pg_replication_slot_advance('tidegate', pg_current_wal_lsn())")
	}
	run(s.t, s.System, 0, "accept", "--yes")
	return parking.GapKey(env.Source)
}

// requestRedelivery leaves a request that sends a row again if it is carried out once more.
func (s *damagedSource) requestRedelivery() string {
	s.stop()
	key := testkit.Value[string](s.t, s.URL, "SELECT id::text FROM outbox WHERE aggregate_id = '1' LIMIT 1")
	request := fmt.Sprintf(`{"action":"publish","table":%q,"keys":[%q],"run":"again"}`, outboxTable, key)
	return parking.AnswerKey(env.Source, s.put(publish.ParkedBucket, parking.PublishingKey(env.Source), request))
}

// parkRow leaves a row that is too large for a message.
func (s *damagedSource) parkRow() string {
	testkit.Exec(s.t, s.URL, "INSERT INTO outbox (aggregate_id, payload) VALUES ('large', to_jsonb(repeat('x', 100000)))")
	var rows []*parking.Row
	testkit.Eventually(s.t, time.Minute, func() bool {
		rows = env.Parked(s.t, s.Admin, env.Source)
		return len(rows) == 1
	}, "the row is parked")
	s.publishRow(outboxTable)
	return parking.BucketKey(env.Source, rows[0].Name)
}
