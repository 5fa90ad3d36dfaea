package parker_test

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// mappedEnv has the outbox public.sent, with a text id and without a replica identity. Row n has the id "urn:n" and the event type n.
type mappedEnv struct {
	*inprocess.Parking
	t       *testing.T
	running *inprocess.Bridge
}

const (
	byPath   = "columns: {id: key, event_type: name, aggregate_id: {column: content, path: order}, payload: {column: content, path: value}}"
	byTenant = "columns: {id: key, event_type: name, aggregate_id: tenant, payload: content}"
	onlyV1   = ", only: {kind: v1}"
)

func newMappedEnv(t *testing.T) *mappedEnv {
	t.Helper()
	e := &mappedEnv{t: t, Parking: &inprocess.Parking{Parking: env.NewParking(t, testkit.SharedPostgres(t).PlainDatabase(t), testkit.NATS(t))}}
	e.Slot = testkit.Value[string](t, e.URL, "SELECT current_database()::text")
	e.exec(`CREATE TABLE sent (seq serial, key text, name text, kind text, content text, tenant text DEFAULT 't', retries int DEFAULT 0,
		status text DEFAULT 'new', added timestamptz DEFAULT now())`)
	e.limit(1000, -1)
	t.Cleanup(e.stop)
	return e
}

func (e *mappedEnv) exec(sql string) { e.t.Helper(); testkit.Exec(e.t, e.URL, sql) }

func (e *mappedEnv) limit(size int32, perSubject int64) {
	e.t.Helper()
	_, err := e.JS.CreateOrUpdateStream(e.t.Context(), jetstream.StreamConfig{
		Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgSize: size, MaxMsgsPerSubject: perSubject, Duplicates: time.Hour,
	})
	if err != nil {
		e.t.Fatal(err)
	}
}

func (e *mappedEnv) configure(mapping string) {
	e.t.Helper()
	text := strings.NewReplacer("public.outbox, kind: event", "public.sent, "+mapping, "2s", "1h, subjects: [outbox.>]").Replace(inprocess.Config)
	e.Config = inprocess.Load(e.t, text+"slot: {name: "+e.Slot+", snapshot: publish}\npublish: {max_row: 64KiB}\n", map[string]string{"PG": e.URL, "NATS": e.NATS.URL()})
}

func (e *mappedEnv) stop() {
	if e.running != nil {
		if err := e.running.End(e.t); err != nil {
			e.t.Error(err)
		}
	}
	e.running = nil
}

// run starts the bridge, or restarts it with another mapping.
func (e *mappedEnv) run(mapping string) {
	e.t.Helper()
	e.stop()
	e.configure(mapping)
	e.running = e.StartStreaming(e.t)
}

// sent returns the statement that inserts row n.
func sent(n int, kind, content string) string {
	return fmt.Sprintf("INSERT INTO sent VALUES (DEFAULT, 'urn:%d', '%[1]d', '%s', '%s');", n, kind, content)
}

func ofOrder(id string, size int) string {
	return fmt.Sprintf(`{"order": %q, "value": [%q]}`, id, strings.Repeat("x", size))
}

// want waits for the stream's messages, each as event type, aggregate id and Tidegate-Late, and returns them.
func (e *mappedEnv) want(want ...string) (all []*jetstream.RawStreamMsg) {
	e.t.Helper()
	testkit.Eventually(e.t, time.Minute, func() bool { return inprocess.Messages(e.t, e.JS, "OUTBOX") >= uint64(len(want)) }, "the stream has %q", want)
	stream, err := e.JS.Stream(e.t.Context(), "OUTBOX")
	if err != nil {
		e.t.Fatal(err)
	}
	for i := range stream.CachedInfo().State.LastSeq {
		m, err := stream.GetMsg(e.t.Context(), i+1)
		if err != nil {
			e.t.Fatal(err)
		}
		got := strings.TrimSpace(m.Header.Get(event.HeaderEventType) + m.Header.Get(event.HeaderAggregateID) + " " + m.Header.Get(event.HeaderLate))
		if i >= uint64(len(want)) || got != want[i] {
			e.t.Fatalf("message %d is %q, want %q", i+1, got, want)
		}
		all = append(all, m)
	}
	return all
}

func (e *mappedEnv) retry(n, refused string) {
	e.t.Helper()
	if got := e.RequestAndWait(parking.Retry, n); !strings.Contains(got, refused) || refused == "" && got != "" {
		e.t.Fatalf("retry of %s: %q, want %q", n, got, refused)
	}
}

func TestOnlyInsertsInsideOnlyArePublished(t *testing.T) {
	t.Parallel()
	e := newMappedEnv(t)
	e.run(byPath + onlyV1 + ", headers: {Retries: retries}")
	e.exec(sent(1, "v2", "no JSON") + sent(2, "v2", ofOrder("a", 100_000)) + sent(3, "v1", ofOrder("a", 1)))
	if p := e.want("3a")[0].Header.Get(event.HeaderPosition); !strings.HasSuffix(p, "-00000002") {
		t.Errorf("position %s does not count the excluded rows", p)
	}
	inprocess.WantExplained(t, e.Config, "urn:1", explain.StateExcluded, "only")
	inprocess.WantAsStored(t, e.Parking, inprocess.WantExplained(t, e.Config, "urn:3", explain.StatePublished, "sequence 1"))

	// A row that is inserted again with another value in a mapped header is a duplicate.
	e.exec("UPDATE sent SET kind = 'v1', retries = 1; INSERT INTO sent SELECT * FROM sent WHERE name = '3'; DELETE FROM sent")
	e.exec(sent(4, "v1", ofOrder("a", 1)))
	e.want("3a", "4a")
	e.WantStates("")
}

func TestUnreadableRowsOutsideOnlyAreNotPublished(t *testing.T) {
	t.Parallel()
	e := newMappedEnv(t)
	body := ofOrder("a", 1)
	e.run(byPath + onlyV1 + ", headers: {Retries: retries}")
	e.exec(sent(1, "v1", body))
	e.want("1a")
	e.exec("ALTER TABLE sent DROP retries;" + sent(2, "v2", body) + "ALTER TABLE sent RENAME kind TO sort;" + sent(3, "v2", body) + sent(4, "v1", body))
	e.WantStates("parked 3, waiting 4")
	e.run(byPath + ", only: {sort: v1}")
	e.want("1a", "4a parked")
	e.WantStates("discarded 3")
}

func TestRowThatLaterEventsDidNotWaitForIsARepair(t *testing.T) {
	t.Parallel()
	e := newMappedEnv(t)
	large := ofOrder("a", 2000)
	e.run(byPath)
	e.exec(sent(1, "v1", "no JSON"))
	e.WantStates("parked 1")
	e.exec(sent(2, "v1", ofOrder("a", 1)) + sent(3, "v1", large) + sent(4, "v1", ofOrder("a", 1)))
	e.WantStates("parked 1, parked 3, waiting 4")
	e.want("2a")
	e.retry("1", "JSON")
	e.exec("DELETE FROM sent WHERE name = '1'; UPDATE sent SET content = 'updated'")

	e.limit(-1, 100)
	e.run(byTenant) // 3 and 4 were parked without the tenant
	e.exec(sent(5, "v1", "{}"))
	e.want("2a", "5t")
	e.retry("1", "")
	e.retry("3", "")
	all := e.want("2a", "5t", "1t repair", "3t repair", "4t repair")
	if string(all[2].Data) != "no JSON" || string(all[3].Data) != large {
		t.Errorf("the bodies are not the inserted ones: %.30s, %.30s", all[2].Data, all[3].Data)
	}
}

func TestRetryAfterTheKeyOrTheFilterChanged(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newMappedEnv(t)
	e.exec(sent(1, "v1", ofOrder("a", 2000)) + sent(2, "v1", ofOrder("a", 2000)) + sent(3, "v1", ofOrder("a", 2000)))
	e.run(byPath)
	e.WantStates("parked 1, parked 2, parked 3")
	e.exec("UPDATE sent SET content = '{}' WHERE name = '3'")
	e.limit(-1, -1)
	e.run(strings.Replace(byPath, "id: key", "id: key, created_at: added", 1) + ", only: {name: [1, 3]}")
	inprocess.WantExplained(t, e.Config, "urn:1", "parked", "limit")
	e.retry("1", "")
	e.retry("2", "discarded")
	e.retry("3", "no longer in table") // it cannot be told from another row with its id
	e.want("1a parked")
	e.WantStates("discarded 2, parked 3")
}

// Plain mappings park the aggregate's type as text. As text, its padding would not match.
func TestFilterJudgesAParkedRowByTheTypesOfItsTable(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newMappedEnv(t)
	e.exec("ALTER TABLE sent ALTER kind TYPE char(5)")
	const plain = "columns: {id: key, event_type: name, aggregate_type: kind, aggregate_id: tenant, payload: content, created_at: added}"
	e.run(plain)
	e.exec(sent(1, "v1", ofOrder("a", 2000)))
	e.WantStates("parked 1")
	e.limit(-1, -1)
	e.run(plain + onlyV1)
	e.retry("1", "")
	e.want("1t parked")
}

func TestExplainFindsARowThatChoseItsSubject(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newMappedEnv(t)
	e.run(byPath + `, subject: "{column:kind...}"`)
	e.exec(sent(1, "outbox.order.placed", ofOrder("a", 1)) + sent(2, "other.order", ofOrder("b", 1)))
	e.want("1a")
	e.WantStates("parked 2")
	if x := inprocess.WantExplained(t, e.Config, "urn:2", "parked", "other.order"); x.Refused == "" {
		t.Errorf("not refused: %+v", x)
	}
	e.exec("DELETE FROM sent")
	inprocess.WantExplained(t, e.Config, "urn:1", explain.StatePublished, "sequence 1")
}

func TestRetryReadsAColumnThatIsNowFoundByItsDefaultName(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newMappedEnv(t)
	e.exec("ALTER TABLE sent RENAME tenant TO aggregate_id")
	e.run(byPath)
	e.exec(sent(1, "v1", ofOrder("a", 2000)))
	e.WantStates("parked 1")
	e.limit(-1, -1)
	e.run("columns: {id: key, event_type: name, payload: {column: content, path: value}}")
	e.retry("1", "")
	e.want("1t repair")
}

func TestOversizedRowWithAnUnreadAggregateBlocksNoOther(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newMappedEnv(t)
	e.run(byTenant + ", only: {status: new}")
	e.exec(`INSERT INTO sent (key, name, content, tenant, status) VALUES ('1', '1', repeat('x', 500000), 't', 'other'), ('2', '2', '', NULL, 'new')`)
	e.WantStates("parked 1")
	e.want("2all")
	e.retry("1", "only excludes")
}

func TestPublicationMustSendEveryColumnThatIsRead(t *testing.T) {
	t.Parallel()
	e := newMappedEnv(t)
	e.exec("ALTER TABLE sent ADD derived text GENERATED ALWAYS AS (kind) STORED")
	for _, use := range []string{"only: {derived: v1}", "headers: {Kind: derived}", `subject: "outbox.{column:derived}"`} {
		e.configure(byPath + ", " + use)
		var schema *event.SchemaError
		if err := inprocess.Start(t, e.Config).Wait(t, time.Minute); !errors.As(err, &schema) || schema.Column != "derived" {
			t.Errorf("%s: %v", use, err)
		}
	}
}

func TestExplainFindsTheOutboxOfAnID(t *testing.T) {
	t.Parallel()
	e := newMappedEnv(t)
	e.exec(sent(1, "v1", ofOrder("a", 1)) + sent(2, "v1", ofOrder("a", 2)) + sent(3, "v2", "") + `UPDATE sent SET key = '7' WHERE name = '3';
		UPDATE sent SET status = 'sent' WHERE name = '1'; CREATE TABLE other (id int, payload text); INSERT INTO other VALUES (7, ''), (8, '')`)
	e.configure(byPath + onlyV1 + ", published: {column: status, pending: new, done: sent}, stream: OUTBOX}, {table: public.other, columns: {id: id, payload: payload}")
	inprocess.WantExplained(t, e.Config, "urn:1", explain.StateExcluded, "not pending")
	inprocess.WantExplained(t, e.Config, "9", explain.StateNowhere, "")
	for ref, table := range map[string]string{"urn:2": "public.sent", "8": "public.other", "public.other:7": "public.other"} {
		if x := inprocess.WantExplained(t, e.Config, ref, explain.StateWaiting, "the slot does not exist"); x.Table != table {
			t.Errorf("%s is in %s", ref, x.Table)
		}
	}
	if _, err := inprocess.Explain(t, e.Config, "7"); !strings.Contains(exitcode.Hint(err), "public.sent, public.other") {
		t.Errorf("an id of both tables: %v", err)
	}

	src, err := source.New(e.Config, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if x, err := inprocess.ExplainNewest(t, src, "public.sent"); err != nil || x.ID != "urn:2" || string(x.Message.Body) != `["xx"]` {
		t.Errorf("the newest row: %+v, %v", x, err)
	}
}
