package remove

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestOnlyAClaimOfThisServerProvesWhoseASourceIs(t *testing.T) {
	s := newScene(t)
	here := s.connected.here
	restarted, renamed, production := here, here, here
	restarted.Started = here.Started.Add(-time.Hour)
	renamed.Database = "former"
	production.Started, production.Database = restarted.Started, "production"

	if s.connected.ownerDoubt == "" {
		t.Error("without any record, the owner is not in doubt")
	}
	const proven, doubted = "the source's checkpoint in NATS; risks: 0", "the source's checkpoint in NATS; risks: 1"
	for _, c := range []struct {
		name           string
		edit           func(*publish.Checkpoint)
		removal, reset string
	}{
		{"this server", nil, proven, proven},
		{"a renamed database", func(cp *publish.Checkpoint) { cp.Server = renamed.Encode() }, proven, proven},
		{"a restart or a copy", func(cp *publish.Checkpoint) { cp.Server = restarted.Encode() }, doubted, doubted},
		{"another database", func(cp *publish.Checkpoint) { cp.Identity.DatabaseOID++ }, doubted, doubted},
		{"an earlier release", func(cp *publish.Checkpoint) { cp.Server = nil }, doubted, doubted},
		{"another name", func(cp *publish.Checkpoint) { cp.Server = production.Encode() }, doubted, refused},
		{"another name, and an earlier release", func(cp *publish.Checkpoint) { cp.Server, cp.Identity.Database = nil, "production" }, doubted, refused},
		{"another slot", func(cp *publish.Checkpoint) { cp.Identity.Slot = "other" }, refused, refused},
	} {
		s.saveCheckpoint("app", c.edit)
		r := &Removal{}
		_, err := r.read(t.Context(), s.config(), quiet, r.connect, r.inspect, r.readOwner, r.planRecords)
		if got := outcome(r, err); got != c.removal {
			t.Errorf("%s: got %q, want %q", c.name, got, c.removal)
		}
		if err == nil {
			s.want(c.name+", in a reset", c.reset, r, r.refuseOtherName)
			r.Close(t.Context())
		}
	}

	s.saveCheckpoint("app", func(cp *publish.Checkpoint) { cp.Server = production.Encode() })
	if got := outcome(ReadReset(t.Context(), s.config(), quiet, s.adminURL)); got != refused {
		t.Errorf("the reset of another database's source: %s", got)
	}
}

func TestAResetNeedsTheBridgesOwnDatabase(t *testing.T) {
	s := newScene(t)
	r := &Removal{adminURL: testkit.SharedPostgres(t).PlainDatabase(t)}
	if got := outcome(r.read(t.Context(), s.config(), quiet, r.connectBoth)); got != refused {
		t.Errorf("with the URL of another database: %s", got)
	}
}

func TestEachSignOfARunningBridgeStopsARemoval(t *testing.T) {
	s := newScene(t).withSlot()
	wantRefused := func(sign string) {
		t.Helper()
		removal := outcome(Read(t.Context(), s.config(), quiet, nil))
		reset := outcome(ReadReset(t.Context(), s.config(), quiet, s.adminURL))
		if removal != refused || reset != refused {
			t.Errorf("%s: a removal gives %q, and a reset %q", sign, removal, reset)
		}
	}

	r := s.read()
	r.Steps = nil
	r.server.Slot.ActivePID = 7
	s.want("the slot is read", refused, r, r.refuseRunning)

	r.server.Slot.ActivePID = 0
	r.ownerDoubt = "a copy"
	s.saveCheckpoint("app", nil)
	s.want("the claim of another server is renewed", refused, r, r.refuseRunning)

	s.exec("SET application_name = 'tidegate_{db}_guard'")
	s.want("a monitor or an old bridge has a session", "nothing; risks: 1", r, r.checkWaitingBridge)
	s.exec("SET application_name = 'tidegate_{db}_bridge_app'")
	wantRefused("a waiting bridge has a session")
	s.exec("RESET application_name")

	s.status.HandleFunc("/status", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, s.names.Replace(`{"bridge": {"source": "app", "slot": "{db}"}}`))
	})
	wantRefused("a bridge answers")
}

// A poller that has lost NATS renews no claim, and it has no slot. Only its answer in PostgreSQL shows it.
func TestAPollerOfTheSourceStopsARemoval(t *testing.T) {
	s := newScene(t)
	r := s.blank("kind: wal", "kind: poll")
	poller, err := records.Of(r.source, r.conn).AsPoller(t.Context())
	s.must(err)

	session := testkit.Connect(t, s.adminURL)
	ctx, stop := context.WithCancel(t.Context())
	var asking sync.WaitGroup
	asking.Go(func() { _, _ = poller.Ask(ctx, session, time.Hour) }) // it ends with stop
	defer asking.Wait()
	defer stop()
	const shown = "SELECT 'shown' FROM pg_locks JOIN pg_database d ON d.oid = database WHERE locktype = 'advisory' AND datname = '{db}'"
	testkit.Eventually(t, time.Minute, func() bool { return s.list(shown) != "" }, "the poller shows itself")

	s.want("a poller answers", refused, r, r.refuseRunning)
}

// putRow writes the source's only parked row.
func (s *scene) putRow(state parking.State) {
	s.Helper()
	row := parking.Row{Source: "app", Table: "public.app", Name: "row", Key: "1", State: state}
	var m event.Message
	row.Fill(&m, s.connected.conn.PutSubject, 1<<20)
	entry := &nats.Msg{Subject: m.Subject, Header: nats.Header{}, Data: m.Body}
	for _, h := range m.Headers {
		entry.Header.Set(h.Name, h.Value)
	}
	_, err := s.js.PublishMsg(s.Context(), entry)
	s.must(err)
}

func TestRecordsOfUnpublishedRowsAreARisk(t *testing.T) {
	s := newScene(t)
	for state, risks := range map[parking.State]int{parking.Parked: 1, parking.Waiting: 1, parking.Released: 0, parking.Discarded: 0} {
		s.putRow(state)
		r := s.blank()
		s.want(string(state), fmt.Sprint("the source's parked rows in NATS; risks: ", risks), r, r.planRecords)
	}

	s.putRow(parking.Released)
	r := s.blank()
	s.must(records.Of(r.source, r.conn).Under(slotlock.None).RecordGap(t.Context(), &missing.Gap{Why: missing.SlotLost, Since: time.Now()}))
	s.want("an open gap", "nothing; risks: 1", r, r.addRecordRisks)
}
