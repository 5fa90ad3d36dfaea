package env

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Record returns the value of a key in a bucket, or "" if either does not exist.
func (s *System) Record(t testing.TB, bucket, key string) string {
	t.Helper()
	var entry jetstream.KeyValueEntry
	kv, err := s.JS.KeyValue(t.Context(), bucket)
	if err == nil {
		entry, err = kv.Get(t.Context(), key)
	}
	if errors.Is(err, jetstream.ErrBucketNotFound) || errors.Is(err, jetstream.ErrKeyNotFound) {
		return ""
	}
	if err != nil {
		t.Fatal(err)
	}
	return string(entry.Value())
}

// HasOpenGap reports whether NATS records an open gap of the source.
func (s *System) HasOpenGap(t testing.TB) bool {
	t.Helper()
	return s.Record(t, "tidegate_parked", "answer."+Source+".gap") != ""
}

// AwaitSessionsEnded waits until PostgreSQL has noticed that all processes of tidegate have ended.
func (s *System) AwaitSessionsEnded(t testing.TB) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[bool](t, s.URL, `SELECT NOT EXISTS (SELECT FROM pg_stat_activity WHERE application_name LIKE 'tidegate%')
			AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_type = 'logical' AND active)`)
	}, "the sessions of tidegate have ended")
}
