package faults_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/publish"
)

// poisonFaults are faults with rows that cannot be published.
func poisonFaults() []fault {
	deleted := &deletedBucket{}
	return []fault{
		{
			name: "poison rows of every kind", description: "rows are too large, or have an invalid header, subject or NULL, anywhere in a transaction; the bridge is killed before and during their retry",
			short: 1, parks: true, setUp: withStrictLimits, inject: poisonOfEveryKind,
		},
		{
			name: "storm of poison rows", description: "1,000 to 20,000 rows of 500 aggregates cannot be published; other aggregates continue, and a retry publishes all in order",
			short: 1, parks: true, setUp: withStrictLimits, inject: poisonStorm,
		},
		{
			name: "killed while parking", description: "the bridge is killed five times while it parks 1,000 to 5,000 rows; all are published after a fix",
			parks: true, setUp: withStrictLimits, inject: killWhileParking,
		},
		{
			name: "killed while releasing", description: "the bridge is killed five times while it publishes 1,000 to 5,000 parked rows, whose retry was requested once",
			parks: true, setUp: withStrictLimits, inject: killWhileReleasing,
		},
		{
			name: "bucket of parked rows deleted: exit 6", description: "the KV bucket is deleted while rows are parked; the bridge continues after `tidegate accept`. Polling parks the rows again",
			republishes: true, setUp: withStrictLimits, inject: deleted.inject, compare: deleted.compare,
		},
		{
			name: "NATS restored to five minutes ago: exit 6", description: "rows are released and others parked after a backup of NATS, which is restored up to five minutes later; then `tidegate accept` and `verify --repair`",
			except:   map[env.Mode]string{env.Delete: "deleted rows cannot be repaired"},
			oneRound: true, parks: true, republishes: true, rate: 30, setUp: withStrictLimits, inject: restoreNATS,
		},
		{
			name: "parked aggregate under constant load", description: "a row is parked whose aggregate gets 200 events per second; all of its rows leave the bucket while new events arrive",
			parks: true, setUp: withStrictLimits, inject: releaseUnderLoad,
		},
	}
}

// poisonConfig is a configuration under which some rows cannot be published. With the replacements below, they can be published.
const poisonConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX, duplicate_window: 2s}]
outboxes: [{table: public.outbox, kind: event, stream: OUTBOX, subject: "outbox.{aggregate_type}.{aggregate_id}", columns: {headers: headers}}]
publish: {max_row: 64KiB}
park: {max_rows: 30000}
nats: {url: "{{.NATS}}"}
`

// These are pairs of old and new text that turn poisonConfig into a form which can publish the rows.
var (
	fixLimits  = []string{"outbox.{aggregate_type}.{aggregate_id}", "outbox.{aggregate_type}.{partition:64}", "max_row: 64KiB", "max_row: 16MiB"}
	fixHeaders = []string{"{headers: headers}", `{headers: ""}`}
	fixColumns = []string{"{headers: headers}", `{headers: "", aggregate_type: filled_type, aggregate_id: filled_id, event_type: filled_event}`}
)

const (
	strictSize  = 4000 // the largest message of the stream, in bytes
	relaxedSize = 1 << 20
)

func withStrictLimits(_ *testing.T, o *env.Options) func(*testRun) {
	o.Config, o.Setup, o.Table = poisonConfig, allowNulls, audit.Outbox(env.Source)
	o.Table.AggregateType, o.Table.AggregateID = "filled_type", "filled_id"
	return func(tr *testRun) { tr.limitMessageSize(strictSize) }
}

// allowNulls allows NULL in the columns that the bridge needs. For the corrected configuration it adds copies without NULL. No order
// is promised for rows without an aggregate, so each of them gets an aggregate of its own.
const allowNulls = `
		ALTER TABLE outbox ALTER aggregate_type DROP NOT NULL, ALTER aggregate_id DROP NOT NULL, ALTER event_type DROP NOT NULL,
			ADD filled_type text, ADD filled_id text, ADD filled_event text;
		CREATE FUNCTION fill_nulls() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			NEW.filled_type := coalesce(NEW.aggregate_type, 'lost' || NEW.seq);
			NEW.filled_id := coalesce(NEW.aggregate_id, 'lost' || NEW.seq);
			NEW.filled_event := coalesce(NEW.event_type, 'lost');
			RETURN NEW;
		END $$;
		CREATE TRIGGER fill_nulls BEFORE INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION fill_nulls()`

// limitMessageSize creates the stream, or changes the size of its largest message.
func (tr *testRun) limitMessageSize(size int32) {
	tr.Helper()
	_, err := tr.JS.CreateOrUpdateStream(tr.Context(), jetstream.StreamConfig{
		Name: env.Stream, Subjects: []string{"outbox.>"}, Replicas: max(tr.replicas, 1), MaxMsgSize: size, Duplicates: 2 * time.Second, Discard: jetstream.DiscardNew,
	})
	if err != nil {
		tr.Fatal(err)
	}
}

// poisonKinds has one row of each kind that cannot be published: SQL for the columns that are wrong, and a suffix for the aggregate id.
var poisonKinds = []struct {
	wrong  map[string]string
	id     string
	reason string // what the parked row's reason must contain
}{
	{wrong: map[string]string{"payload": `to_jsonb(repeat('x', 5000))`}, reason: "max_msg_size"},
	{wrong: map[string]string{"payload": `to_jsonb(repeat('x', 100000))`}, reason: "max_row"},  // parked without its content
	{wrong: map[string]string{"headers": `'{"Nats-Rollup": "all"}'`}, reason: "Nats-Rollup"},   // would purge the stream
	{wrong: map[string]string{"headers": `'{"Tidegate-Late": "x"}'`}, reason: "Tidegate-Late"}, // would mark the event as late
	{wrong: map[string]string{"headers": `'{"a b": "1"}'`}, reason: "headers"},                 // not a name
	{wrong: map[string]string{"headers": `'["a"]'`}, reason: "headers"},                        // not an object
	{id: `repeat('a', 4000)`, reason: "its subject has"},
	{wrong: map[string]string{"aggregate_type": `NULL`}, reason: "column aggregate_type: must not be null"},
	{wrong: map[string]string{"aggregate_id": `NULL`}, reason: "column aggregate_id: must not be null"},
	{wrong: map[string]string{"event_type": `NULL`}, reason: "column event_type: must not be null"},
}

// poisonRow returns a statement that inserts an unpublishable row of aggregate a. goodRow returns one for a row that can be published.
func poisonRow(kind int, a string) string {
	return insertion(kind, a, "poison", poisonKinds[kind%len(poisonKinds)].wrong)
}

func goodRow(kind int, a string) string { return insertion(kind, a, "good", nil) }

func insertion(kind int, a, event string, wrong map[string]string) string {
	id := poisonKinds[kind%len(poisonKinds)].id
	if id == "" {
		id = `''`
	}
	values := []string{`'sick'`, fmt.Sprintf("'%s' || %s", a, id), "'" + event + "'", `NULL`, `'{}'`}
	columns := []string{"aggregate_type", "aggregate_id", "event_type", "headers", "payload"}
	for i, column := range columns {
		if value, ok := wrong[column]; ok {
			values[i] = value
		}
	}
	return fmt.Sprintf("INSERT INTO outbox (%s) VALUES (%s);", strings.Join(columns, ", "), strings.Join(values, ", "))
}

// commit runs statements in one transaction.
func (tr *testRun) commit(statements ...string) {
	tr.Helper()
	testkit.Exec(tr, tr.URL, strings.Join(statements, "\n"))
}

func poisonOfEveryKind(tr *testRun) {
	for kind := range poisonKinds {
		a := fmt.Sprintf("a%d-%d", tr.round, kind)
		other := fmt.Sprintf("b%d-%d", tr.round, kind)
		tr.commit(goodRow(0, other), goodRow(kind, a))                                                      // published
		tr.commit(poisonRow(kind, a), goodRow(0, other))                                                    // at the head
		tr.commit(goodRow(0, other), poisonRow(kind+1, other), goodRow(0, other))                           // in the middle
		tr.commit(goodRow(kind, a), goodRow(0, other), poisonRow(kind, a))                                  // at the end, behind a parked row
		tr.commit("BEGIN; SAVEPOINT s;", poisonRow(kind, a), "ROLLBACK TO s;", goodRow(kind, a), "COMMIT;") // rolled back
	}
	tr.awaitEveryReason()
	tr.followToParkedRows()
	tr.AwaitStored(tr, 50)
	killBridge(tr)
	tr.AwaitStored(tr, 50)
	for kind := range poisonKinds { // more rows, behind those that were parked before the kill
		a := fmt.Sprintf("a%d-%d", tr.round, kind)
		tr.commit(goodRow(kind, a), poisonRow(kind, a), goodRow(kind, a))
	}
	tr.AwaitStored(tr, 50)
	tr.fixAndRetry(tr.killWhenLeft(50), slices.Concat(fixLimits, fixColumns)...)
}

func poisonStorm(tr *testRun) {
	rows := tr.scale(1000, 20_000)
	stored, _ := tr.Stored()
	tr.storm(rows)
	tr.awaitParked(rows)
	if tr.Mode.Polls() { // only the first row of each aggregate is parked, which takes too little time to count
		tr.AwaitStored(tr, 50)
	}
	if now, _ := tr.Stored(); now < stored+50 {
		tr.Errorf("round %d: only %d other messages were stored during the storm", tr.round, now-stored)
	}
	tr.fixAndRetry(tr.killWhenLeft(rows/3), slices.Concat(fixLimits, fixHeaders)...)
}

// storm commits that many unpublishable rows of 500 aggregates, and a tenth as many that could be published.
func (tr *testRun) storm(rows int) {
	tr.Helper()
	conn := testkit.Connect(tr, tr.URL)
	for n := 0; n < rows; n += 100 {
		var batch pgx.Batch
		for i := range 100 {
			a := fmt.Sprintf("storm%d", (n+i)%500)
			batch.Queue(poisonRow(i%2*2, a)) // too large, or with a forbidden header
			if i%10 == 0 {
				batch.Queue(goodRow(0, a))
			}
		}
		if err := conn.SendBatch(tr.Context(), &batch).Close(); err != nil {
			tr.Fatal(err)
		}
	}
}

const kills = 5

func killWhileParking(tr *testRun) {
	killedRows := tr.scale(1000, 5000)
	tr.bridge.Kill(tr) // or it could park all rows before the first kill
	tr.storm(killedRows)
	tr.bridge = tr.Launch(tr)
	for n := range kills {
		tr.awaitParked(killedRows / (kills + 1) * (n + 1))
		tr.bridge.Kill(tr)
		tr.bridge = tr.Launch(tr)
	}
	tr.awaitParked(killedRows)
	tr.fixAndRetry(tr.killWhenLeft(), slices.Concat(fixLimits, fixHeaders)...)
}

func killWhileReleasing(tr *testRun) {
	killedRows := tr.scale(1000, 5000)
	tr.storm(killedRows)
	tr.awaitParked(killedRows)
	var left []int
	for n := kills; n > 0; n-- {
		left = append(left, killedRows/(kills+1)*n)
	}
	tr.fixAndRetry(tr.killWhenLeft(left...), slices.Concat(fixLimits, fixHeaders)...)
}

// deletedBucket deletes the bucket of parked rows, and counts the rows that were in it.
type deletedBucket struct{ lost int }

func (d *deletedBucket) inject(tr *testRun) {
	const rows = 200
	tr.storm(rows)
	tr.awaitParked(rows + rows/10)
	if !tr.Mode.Polls() { // with polling, parked rows stay unpublished
		tr.AwaitConfirmed(tr, patience)
	}
	lost := len(tr.parked())
	if err := tr.JS.DeleteKeyValue(tr.Context(), publish.ParkedBucket); err != nil {
		tr.Fatal(err)
	}
	if code := tr.bridge.Wait(tr, patience); code != exitNATS || !strings.Contains(tr.bridge.Log(), publish.ParkedStream) {
		tr.Errorf("round %d: the bridge ended with %d", tr.round, code)
	}
	if tr.Mode.Polls() {
		tr.startAsAdvised(adviceOf(tr.bridge.Log()))
		tr.AwaitActive(tr, tr.bridge)
		tr.awaitParked(rows + rows/10)
		tr.fixAndRetry(tr.killWhenLeft(), slices.Concat(fixLimits, fixHeaders)...)
		return
	}
	tr.accept()
	d.lost += lost
	tr.RecordLost(uint64(lost))
}

func (d *deletedBucket) compare(tr *testRun) *audit.Report {
	report := tr.Compare(tr)
	report.Missing -= d.lost
	return report
}

func restoreNATS(tr *testRun) {
	const rows = 200
	tr.storm(rows)
	tr.awaitParked(rows)
	backup := tr.NATS.Backup(tr)
	began := time.Now()
	tr.fixAndRetry(tr.killWhenLeft(), slices.Concat(fixLimits, fixHeaders)...)
	tr.storm(rows)
	tr.awaitParked(rows)
	tr.wait(time.Until(began.Add(time.Duration(tr.scale(10, 300)) * time.Second)))
	if !tr.Mode.Polls() { // with polling, parked rows stay unpublished
		tr.AwaitConfirmed(tr, patience)
	}
	tr.NATS.Restore(tr, backup)
	if code := tr.bridge.Wait(tr, patience); code != exitNATS {
		tr.Errorf("round %d: the bridge ended with %d", tr.round, code)
	}
	tr.accept()
	repair := testkit.Call{Args: []string{"verify", "--repair"}, Config: tr.Config}
	if code, out := tr.Program.Run(tr, 5*time.Minute, repair); code != 0 && code != 3 { // 3: rows of the second storm are parked again
		tr.Fatalf("verify --repair ended with %d: %s", code, out)
	}
	tr.fixAndRetry(func() {
		if repair.Config = tr.Config; tr.Mode.Polls() { // a repair parks nothing, so it is repeated after the fix
			if code, out := tr.Program.Run(tr, 5*time.Minute, repair); code != 0 {
				tr.Fatalf("the second verify --repair ended with %d: %s", code, out)
			}
		}
	}, slices.Concat(fixLimits, fixHeaders)...)
}

func releaseUnderLoad(tr *testRun) {
	const a = "busy"
	ctx, cancel := context.WithCancel(tr.Context())
	conn := testkit.Connect(tr, tr.URL)
	var done sync.WaitGroup
	done.Go(func() {
		// One connection writes all of the aggregate's rows, the poison row too: the order of their numbers is that of their
		// commits.
		row := poisonRow(0, a)
		for ; ctx.Err() == nil; pause(ctx, 5*time.Millisecond) {
			if _, err := conn.Exec(tr.Context(), row); err != nil {
				tr.Errorf("insert under load: %v", err)
				return
			}
			row = goodRow(0, a)
		}
	})
	defer func() { cancel(); done.Wait() }()
	tr.awaitParked(1000)
	tr.fixAndRetry(tr.killWhenLeft(), slices.Concat(fixLimits, fixHeaders)...)
}

// awaitParked waits until at least n rows are parked or wait behind parked ones.
func (tr *testRun) awaitParked(n int) {
	tr.Helper()
	testkit.Eventually(tr, patience, func() bool {
		rows := tr.parked()
		if !tr.Mode.Polls() {
			return len(rows) >= n
		}
		var aggregates []string // their rows wait in the table
		for _, r := range rows {
			aggregates = append(aggregates, r.AggregateID)
		}
		return testkit.Value[int](tr, tr.URL, "SELECT count(*) FROM "+tr.Mode.Unpublished()+" WHERE aggregate_id = ANY ($1)", aggregates) >= n
	}, "%d rows are parked or wait", n)
}

// awaitEveryReason waits until a row of each kind is parked with its reason.
func (tr *testRun) awaitEveryReason() {
	tr.Helper()
	for _, p := range poisonKinds {
		if tr.Mode.Polls() && p.reason == "max_row" { // it limits what a slot sends; the stream refuses the row
			continue
		}
		testkit.Eventually(tr, patience, func() bool {
			return slices.ContainsFunc(tr.parked(), func(r *parking.Row) bool { return strings.Contains(r.Reason, p.reason) })
		}, "a row is parked whose reason names %q", p.reason)
	}
}

// parked returns the rows that are parked or wait behind parked ones.
func (tr *testRun) parked() []*parking.Row {
	tr.Helper()
	rows := env.Parked(tr, tr.Admin, env.Source)
	return slices.DeleteFunc(rows, func(r *parking.Row) bool { return !r.State.Unresolved() })
}

// killWhenLeft returns a function that kills the bridge whenever the number of rows in the bucket has fallen to the next value of left.
func (tr *testRun) killWhenLeft(left ...int) func() {
	return func() {
		for _, n := range left {
			tr.awaitReleased(n)
			killBridge(tr)
		}
	}
}

// fixAndRetry restarts the bridge with a configuration and a stream that accept every row, and has all parked rows published while
// during breaks something. Afterwards it restores the strict configuration and stream.
func (tr *testRun) fixAndRetry(during func(), replacements ...string) {
	tr.Helper()
	tr.bridge.Kill(tr)
	tr.limitMessageSize(relaxedSize)
	tr.waitOutage()
	for _, r := range tr.parked() {
		if r.AggregateType == "" || r.AggregateID == "" {
			tr.reassigned++
		}
	}
	strict := tr.Config
	tr.Config = strings.NewReplacer(replacements...).Replace(strict)
	tr.bridge = tr.Launch(tr)
	tr.retry()
	during()
	tr.awaitReleased(0)
	tr.AwaitActive(tr, tr.bridge) // all rows may have been released before the last kill
	env.Stop(tr, tr.bridge)
	tr.Config = strict
	tr.limitMessageSize(strictSize)
	tr.bridge = tr.Launch(tr)
}

// awaitReleased waits until at most left rows are in the bucket, or with polling wait in the table.
func (tr *testRun) awaitReleased(left int) {
	tr.Helper()
	over := time.Now().Add(2 * time.Minute)
	var rows []*parking.Row
	testkit.Eventually(tr, 3*time.Minute, func() bool {
		rows = tr.parked()
		return len(rows) <= left || time.Now().After(over)
	}, "rows are released")
	if len(rows) > left {
		tr.Fatalf("%d rows are left in the bucket; the first is %s: %s", len(rows), rows[0].State, rows[0].Reason)
	}
	if tr.Mode.Polls() {
		query, now := "SELECT count(*) FROM "+tr.Mode.Unpublished()+" WHERE filled_type <> 'order' AND created_at <= $1", time.Now()
		testkit.Eventually(tr, patience, func() bool { return testkit.Value[int](tr, tr.URL, query, now) <= left }, "waiting rows are published")
	}
}

// retry requests that all parked rows are published. The requests survive a killed bridge, so the command does not wait for answers.
func (tr *testRun) retry() {
	tr.Helper()
	call := testkit.Call{Args: []string{"parked", "retry", "--all", "--timeout", "0"}, Config: tr.Config}
	if code, out := tr.Program.Run(tr, patience, call); code != 0 {
		tr.Fatalf("parked retry ended with %d: %s", code, out)
	}
}
