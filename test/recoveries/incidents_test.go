package recoveries_test

import (
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// incident is something that happens to a source.
type incident struct {
	name     string
	cause    func(*system)
	meets    []condition // the seed chooses one
	concerns string
	removes  bool // afterwards nothing else can happen to what it concerns
}

// condition is the state of the bridges while an incident happens.
type condition string

const (
	running condition = "running"
	frozen  condition = "frozen" // they go on afterwards with what they remember
	killed  condition = "killed"
	stopped condition = "stopped"
)

var (
	live        = []condition{running, running, killed, stopped}
	stillOrDown = []condition{frozen, frozen, killed, stopped}
	down        = []condition{killed, stopped}
)

const (
	slot        = "slot"
	publication = "publication"
	checkpoint  = "checkpoint"
	messages    = "messages"

	streamPurged       = "stream-purged"
	streamDeleted      = "stream-deleted"
	streamRestored     = "stream-restored"
	streamExpired      = "stream-expired"
	parkedDeleted      = "parked-deleted"
	natsWiped          = "nats-wiped"
	postgresRestored   = "postgres-restored"
	postgresFailedOver = "postgres-failed-over"

	checkpoints = "tidegate"
	parkedRows  = "tidegate_parked"
)

var wipe = incident{name: natsWiped, cause: wipeNATS, meets: []condition{killed, killed, stopped, frozen}}

// slotLoss meets no frozen reader, which would hold up the checkpoint that invalidates the slot.
var slotLoss = incident{name: "slot-lost", cause: loseSlot, meets: down, concerns: slot}

var incidents = []incident{
	slotLoss,
	{name: "slot-dropped", cause: dropSlot, meets: stillOrDown, concerns: slot, removes: true},
	{name: streamPurged, cause: purgeStream, meets: stillOrDown, concerns: messages},
	{name: streamDeleted, cause: deleteStream, meets: stillOrDown, concerns: messages, removes: true},
	{name: streamRestored, cause: restoreStream, meets: stillOrDown, concerns: messages},
	{name: streamExpired, cause: expireStream, meets: []condition{stopped}, concerns: messages}, // a message may repeat if it expires after a kill
	{name: "checkpoint-deleted", cause: deleteCheckpoint, meets: stillOrDown, concerns: checkpoint},
	{name: parkedDeleted, cause: func(s *system) { s.deleteBucket(parkedRows) }, meets: live},
	wipe,
	{name: "publication-altered", cause: alterPublication, meets: live, concerns: publication},
	{name: "publication-dropped", cause: dropPublication, meets: live, concerns: publication, removes: true},
	{name: postgresRestored, cause: restorePostgres, meets: down},
	{name: postgresFailedOver, cause: failOver, meets: live},
}

// precludes reports whether next cannot happen after i.
func (i incident) precludes(next incident) bool {
	if i.name == natsWiped {
		return next.concerns == messages || next.concerns == checkpoint || next.name == parkedDeleted
	}
	return i.removes && i.concerns == next.concerns
}

// slotOnly reports whether the incident concerns something that polling does not have.
func (i incident) slotOnly() bool {
	return i.concerns == slot || i.concerns == publication || i.concerns == checkpoint
}

// choose makes a random choice, and tells it.
func (s *system) choose(ways ...string) string {
	way := ways[s.random.IntN(len(ways))]
	s.tell("  %s", way)
	return way
}

func loseSlot(s *system) { s.InvalidateSlot(s) }

// dropSlot drops the slot, also if a bridge holds it.
func dropSlot(s *system) {
	testkit.Exec(s, s.URL, "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_type = 'logical'")
	testkit.DropSlots(s, s.URL)
}

func (s *system) stream() jetstream.Stream {
	s.Helper()
	stream, err := s.JS.Stream(s.Context(), env.Stream)
	s.must(err)
	return stream
}

// isQueue reports whether the stream is a work queue after the recovery. One that tidegate has created again is none.
func (s *system) isQueue() bool {
	stream, err := s.JS.Stream(s.Context(), env.Stream)
	if err != nil {
		s.Fatalf("the stream is missing after the recovery: %v", err)
	}
	return stream.CachedInfo().Config.Retention == jetstream.WorkQueuePolicy
}

func purgeStream(s *system) {
	s.must(s.stream().Purge(s.Context()))
	if s.workQueue { // nothing tells a purge from a consumer that has taken the messages
		s.observeAll()
	} else {
		s.observeDestruction()
	}
}

func deleteStream(s *system) {
	s.must(s.JS.DeleteStream(s.Context(), env.Stream))
	s.observeDestruction()
}

// restoreStream restores the stream alone, or with the buckets.
func restoreStream(s *system) {
	const alone = "only the stream"
	store := s.natsCopy
	if s.bucketsRestored = s.choose(alone, "with the buckets") != alone; !s.bucketsRestored {
		store = s.NATS.Backup(s)
		found, err := filepath.Glob(filepath.Join(s.natsCopy, "jetstream", "*", "streams", env.Stream))
		if err != nil || len(found) != 1 {
			s.Fatalf("the backup has %d folders of the stream: %v", len(found), err)
		}
		folder, err := filepath.Rel(s.natsCopy, found[0])
		s.must(err)
		s.must(os.RemoveAll(filepath.Join(store, folder)))
		s.must(os.CopyFS(filepath.Join(store, folder), os.DirFS(found[0])))
	}
	s.NATS.Restore(s, store)
	s.reconnect()
	s.observeDestruction()
}

// wipeNATS lets the server come back with an empty disk.
func wipeNATS(s *system) {
	empty := s.TempDir()
	s.must(testkit.KeepStreamsDir(empty))
	s.NATS.Restore(s, empty)
	s.reconnect()
	s.observeDestruction()
}

// streamHolds is the limit of a stream whose messages are pushed out by those of others. The application writes fewer rows.
const streamHolds = 1500

// expireStream lets the stream's limits remove every message. No limit removes a message of the recovery.
func expireStream(s *system) {
	if s.pushesOut {
		for range streamHolds {
			s.must(s.JS.Conn().Publish(foreignSubject, nil))
		}
		_, err := s.JS.Publish(s.Context(), foreignSubject, nil) // it is stored after the others
		s.must(err)
	} else {
		s.expireByAge()
		s.setMaxAge(maxAge)
	}
	s.observeExpiry()
}

// expireUnderBridge lets the bridge see the short max_age, as it would have seen a long one. Otherwise the removal looks like a purge.
// The application is held, because a message could expire before it is recorded. The bridges are down afterwards.
func (s *system) expireUnderBridge() {
	s.holdApplication(func() {
		s.awaitPublished()
		s.stopBridges(syscall.SIGTERM)
		s.expireByAge()
		s.startActive()
		s.stopBridges(syscall.SIGTERM)
	})
}

func (s *system) expireByAge() {
	s.setMaxAge(duplicateWindow)
	testkit.Eventually(s, timeout, func() bool { return s.stream().CachedInfo().State.Msgs == 0 }, "the messages expire")
}

func (s *system) setMaxAge(age time.Duration) {
	config := s.stream().CachedInfo().Config
	config.MaxAge = age
	_, err := s.JS.UpdateStream(s.Context(), config)
	s.must(err)
}

func deleteCheckpoint(s *system) {
	const whole = "the whole bucket"
	if s.choose(whole, "its keys") == whole {
		s.deleteBucket(checkpoints)
		return
	}
	bucket, err := s.JS.KeyValue(s.Context(), checkpoints)
	s.must(err)
	keys, err := bucket.Keys(s.Context())
	s.must(err)
	for _, key := range keys {
		s.must(bucket.Delete(s.Context(), key))
	}
}

func (s *system) deleteBucket(name string) { s.must(s.JS.DeleteKeyValue(s.Context(), name)) }

// hasKey reports whether a bucket exists and has a value under a key.
func (s *system) hasKey(name, key string) bool { return s.Record(s, name, key) != "" }

// alterPublication makes the publication leave rows out. Sometimes a person has already undone that.
func alterPublication(s *system) {
	const alter, undone = "ALTER PUBLICATION tidegate ", "undone"
	undo := map[string]string{"SET (publish = 'update')": "SET (publish = 'insert')", "DROP TABLE " + s.main.name: "ADD TABLE " + s.main.name}
	change := s.choose("SET (publish = 'update')", "DROP TABLE "+s.main.name)
	testkit.Exec(s, s.URL, alter+change)
	s.write(s.main, 2, ordinary)
	if s.choose(undone, "left so", "left so") == undone {
		testkit.Exec(s, s.URL, alter+undo[change])
	}
}

func dropPublication(s *system) {
	names := "tidegate"
	if s.table {
		names = s.choose(names, "tidegate_tables", "tidegate, tidegate_tables")
	}
	if names != "tidegate" {
		s.Role.Expect("permission denied for database") // a session tries to create the tables' publication
	}
	testkit.Exec(s, s.URL, "DROP PUBLICATION "+names)
}
