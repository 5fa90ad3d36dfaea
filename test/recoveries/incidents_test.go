package recoveries_test

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// incident is something that happens while no bridge runs.
type incident struct {
	name     string
	cause    func(*system)
	concerns string
	removes  bool // afterwards nothing else can happen to what it concerns
}

const (
	slot        = "slot"
	publication = "publication"
	checkpoint  = "checkpoint"

	streamRestored   = "stream-restored"
	streamExpired    = "stream-expired"
	parkedDeleted    = "parked-deleted"
	postgresRestored = "postgres-restored"

	checkpoints = "tidegate"
	parkedRows  = "tidegate_parked"
)

var incidents = []incident{
	{name: "slot-lost", cause: loseSlot, concerns: slot},
	{name: "slot-dropped", cause: func(s *system) { testkit.DropSlots(s, s.URL) }, concerns: slot, removes: true},
	{name: "stream-purged", cause: purgeStream, concerns: "stream"},
	{name: "stream-deleted", cause: deleteStream, concerns: "stream", removes: true},
	{name: streamRestored, cause: restoreStream, concerns: "stream"},
	{name: streamExpired, cause: expireStream, concerns: "stream"},
	{name: "checkpoint-deleted", cause: deleteCheckpoint, concerns: checkpoint},
	{name: parkedDeleted, cause: func(s *system) { s.deleteBucket(parkedRows) }},
	{name: "publication-altered", cause: alterPublication, concerns: publication},
	{name: "publication-dropped", cause: dropPublication, concerns: publication, removes: true},
	{name: postgresRestored, cause: restorePostgres},
	{name: "postgres-failed-over", cause: failOver},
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

func loseSlot(s *system) {
	limit := func(size string) {
		testkit.Exec(s, s.URL, "ALTER SYSTEM SET max_slot_wal_keep_size = "+size)
		testkit.Exec(s, s.URL, "SELECT pg_reload_conf()")
	}
	limit("1")
	s.LoseSlot(s)
	limit("-1")
}

func (s *system) stream() jetstream.Stream {
	s.Helper()
	stream, err := s.JS.Stream(s.Context(), env.Stream)
	s.must(err)
	return stream
}

func purgeStream(s *system) {
	s.must(s.stream().Purge(s.Context()))
	if s.workQueue { // nothing tells a purge from a consumer that has taken the messages
		s.observe()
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

// streamHolds is the limit of a stream whose messages are pushed out by those of others.
const streamHolds = 200

// expireStream lets the stream's limits remove every message. No limit removes a message of the recovery.
func expireStream(s *system) {
	if s.pushesOut {
		for range streamHolds {
			_, err := s.JS.Publish(s.Context(), foreignSubject, nil)
			s.must(err)
		}
	} else {
		s.expireByAge()
		s.setMaxAge(maxAge)
	}
	s.observeExpiry()
}

// expireUnderBridge lets the bridge see the short max_age, as it would have seen a long one. Otherwise the removal looks like a purge.
func (s *system) expireUnderBridge() {
	s.expireByAge()
	s.startBridge()
	s.stopBridge()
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
func (s *system) hasKey(name, key string) bool {
	var entry jetstream.KeyValueEntry
	bucket, err := s.JS.KeyValue(s.Context(), name)
	if err == nil {
		entry, err = bucket.Get(s.Context(), key)
	}
	if errors.Is(err, jetstream.ErrBucketNotFound) || errors.Is(err, jetstream.ErrKeyNotFound) {
		return false
	}
	s.must(err)
	return len(entry.Value()) > 0
}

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

// restorePostgres goes back to the backup: on a new timeline, or as a snapshot of the disk, which keeps timeline and slot.
func restorePostgres(s *system) {
	const snapshot = "from a snapshot of the disk"
	began := time.Now() // only commit times show such a restore, and they may be off by a second
	defer testkit.Eventually(s, timeout, func() bool { return time.Since(began) > time.Second }, "the restore has taken as long as a real one")
	if s.choose(snapshot, "on a new timeline", "on a new timeline") == snapshot {
		s.PG.Restore(s)
	} else {
		s.PG.FailOver(s)
		s.maybeLeaveSlotBehind()
	}
	s.markRestore()
}

// failOver continues on a new timeline with everything that was committed, as a standby does that was not behind.
func failOver(s *system) {
	s.PG.Stop(s, testkit.Fast)
	s.must(os.WriteFile(filepath.Join(s.PG.DataDir(), "standby.signal"), nil, 0o644)) // the server may run as another user
	s.PG.Start(s)
	s.PG.Promote(s)
	s.maybeLeaveSlotBehind()
}

// maybeLeaveSlotBehind drops the slot, which backups and most standbys lack, unless the next incident needs it.
func (s *system) maybeLeaveSlotBehind() {
	const without = "without the slot"
	if !s.mode.Polls() && s.order[1].concerns != slot && s.choose(without, "with the slot") == without {
		testkit.DropSlots(s, s.URL)
	}
}
