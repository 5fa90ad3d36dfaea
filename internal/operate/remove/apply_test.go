package remove

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// inPostgres lists the slot and the publication of a scene.
const inPostgres = "SELECT 'slot' FROM pg_replication_slots WHERE slot_name = '{db}' UNION SELECT 'publication' FROM pg_publication"

func ignoreStep(*Step) {}

func TestARemovalDeletesOnlyWhatItsSourceHas(t *testing.T) {
	s := newScene(t).withSlot()
	s.createStream("app.*")
	for _, neighbour := range []string{"ap", "app_2"} {
		s.saveCheckpoint(neighbour, func(cp *publish.Checkpoint) { cp.Identity.DatabaseOID++ })
		for _, prefix := range parking.Prefixes(neighbour) {
			s.put(prefix+".x", "{}")
		}
	}
	ofNeighbours := s.keys()
	s.putRow(parking.Released)
	for _, prefix := range parking.Prefixes("app")[1:] {
		s.put(prefix+".x.0", "{}")
	}

	r := s.read()
	if len(r.Risks) > 0 || s.list(inPostgres) != "publication slot" {
		t.Errorf("the plan has the risks %q, and has left %q", r.Risks, s.list(inPostgres))
	}
	if last := r.Steps[len(r.Steps)-1]; last.What != r.deleteCheckpoint().What {
		t.Errorf("the checkpoint proves whose the rest is, but the last step removes %s", last.What)
	}
	r.Steps[1].ByHand = true // the publication
	s.must(r.Apply(t.Context(), ignoreStep))

	if left := s.list(inPostgres); left != "publication" {
		t.Errorf("PostgreSQL has %q, want only what was left to the user", left)
	}
	if left := s.keys(); !slices.Equal(left, ofNeighbours) {
		t.Errorf("the keys are %q, want %q", left, ofNeighbours)
	}
	if s.hasCheckpoint("app") || !s.hasCheckpoint("ap") || !s.hasCheckpoint("app_2") {
		t.Error("not exactly the source's checkpoint is deleted")
	}
	if _, err := s.js.Stream(t.Context(), "app"); err != nil {
		t.Errorf("a stream that the user has not named: %v", err)
	}
}

func TestARemovalStopsIfAnotherProcessHasOvertakenIt(t *testing.T) {
	s := newScene(t).withSlot()
	s.put("answer.app.x", "{}")
	wantLeft := func(when string, err error, left string) {
		t.Helper()
		if got := s.list(inPostgres); err == nil || got != left || len(s.keys()) != 1 || !s.hasCheckpoint("app") {
			t.Fatalf("%s: PostgreSQL has %q, and NATS %q; error %v", when, got, s.keys(), err)
		}
	}
	awaitUnlocked := func() {
		free := func() bool { return slotlock.CheckFree(t.Context(), s.admin, s.connected.source.Slot.Slot) == nil }
		testkit.Eventually(t, time.Minute, free, "the start lock is free")
	}

	r := s.read()
	s.saveCheckpoint("app", nil)
	wantLeft("a bridge has written a checkpoint", r.Apply(t.Context(), ignoreStep), "publication slot")
	awaitUnlocked()

	r = s.read()
	r.server.Slot.Confirmed--
	wantLeft("the slot has moved, and no lock is held", r.dropPlannedSlot(t.Context(), slotlock.None, s.admin), "publication slot")
	wantLeft("the slot has moved", r.Apply(t.Context(), ignoreStep), "publication slot")
	r.server.Slot.Confirmed++
	awaitUnlocked()

	rival, err := r.source.Lock(t.Context(), s.admin)
	s.must(err)
	defer rival.Release()
	wantLeft("another process has the start lock", r.Apply(t.Context(), ignoreStep), "publication slot")
	rival.Release()
	awaitUnlocked()

	lock, err := r.takeLock(t.Context())
	s.must(err)
	defer lock.Release()
	wantLeft("the lock is lost after the first step", r.apply(t.Context(), lock, func(*Step) { lock.Release() }), "publication")
	for _, step := range r.Steps[2:] { // those in NATS look again, after their reads
		err := step.run(t.Context(), lock)
		wantLeft("the lock is lost within the removal of "+step.What, err, "publication")
		if !errors.Is(err, slotlock.ErrLost) {
			t.Errorf("%s: %v", step.What, err)
		}
	}
}

// A request may be so slow that the removal loses its lock, and that the next holder writes before the request arrives.
func TestADelayedDeletionSparesWhatWasWrittenMeanwhile(t *testing.T) {
	s := newScene(t)
	s.saveCheckpoint("app", nil)
	s.put("answer.app.earlier", "{}")
	r := s.blank()
	lock, err := r.takeLock(t.Context())
	s.must(err)
	defer lock.Release()
	overtake := func(request, subject string) {
		write := sync.OnceFunc(func() {
			if _, err := s.js.Publish(t.Context(), subject, []byte("later")); err != nil {
				t.Error(err)
			}
		})
		s.proxy.BeforeSending(func(data []byte) {
			if bytes.Contains(data, []byte(request)) {
				write()
			}
		})
	}

	overtake("STREAM.PURGE", "$KV."+publish.ParkedBucket+".answer.app.later")
	s.must(r.purge("", publish.ParkedBucket, "answer.app.>").run(t.Context(), lock))
	if left := s.keys(); !slices.Equal(left, []string{"answer.app.later"}) {
		t.Errorf("the purge has left %q", left)
	}

	overtake("KV-Operation: DEL", "$KV."+publish.Bucket+".app")
	if err := r.deleteCheckpoint().run(t.Context(), lock); err == nil {
		t.Error("the deletion of a checkpoint that was written again succeeds")
	}
	kv, err := s.js.KeyValue(t.Context(), publish.Bucket)
	s.must(err)
	if _, err := kv.Get(t.Context(), "app"); err != nil {
		t.Errorf("the later checkpoint: %v", err)
	}
}

func TestAResetDeletesNothingUnlessTheBridgeCanStartAgain(t *testing.T) {
	s := newScene(t).withSlot()
	wantAllLeft := func(when string, err error) {
		t.Helper()
		if left := s.list(inPostgres); err == nil || left != "publication slot" || !s.hasCheckpoint("app") {
			t.Fatalf("%s: PostgreSQL has %q; error %v", when, left, err)
		}
	}

	s.exec(`CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'not here'; END$$;
		CREATE EVENT TRIGGER refuse ON ddl_command_start WHEN TAG IN ('GRANT') EXECUTE FUNCTION refuse()`)
	_, err := ReadReset(t.Context(), s.config(), quiet, s.adminURL)
	wantAllLeft("the grants would fail", err)

	s.exec("DROP EVENT TRIGGER refuse; REVOKE SELECT ON app FROM {bridge}; REVOKE CONNECT ON DATABASE {db} FROM PUBLIC")
	r, err := ReadReset(t.Context(), s.config(), quiet, s.adminURL)
	s.must(err)
	defer r.Close(t.Context())
	if s.list("SELECT has_table_privilege('{bridge}', 'app', 'SELECT')::text") != "false" {
		t.Error("the plan has kept the grants that it has tried")
	}

	s.exec("ALTER ROLE {bridge} CONNECTION LIMIT 0")
	wantAllLeft("the role cannot log in after the grants", r.Apply(t.Context(), ignoreStep))
}
