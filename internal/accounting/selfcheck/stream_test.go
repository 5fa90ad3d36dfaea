package selfcheck_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The stream has acknowledged five new rows. The bridge would notice each loss and stop confirming, so it is stopped, and the test
// confirms in its place. Each case begins with the same backup of NATS.
func TestARoundConcludesNothingFromAnotherStream(t *testing.T) {
	t.Parallel()
	c := start(t, "")
	env.Stop(t, c.bridge)
	early := c.NATS.Backup(t)
	c.exec(insertSQL("order", "a", 5))
	c.bridge = c.Start(t)
	c.AwaitConfirmed(t, timeout)
	env.Stop(t, c.bridge)
	whole := c.NATS.Backup(t)

	restore := func() { c.restoreStream(early) }
	refill := func() {
		for range 8 {
			_, err := c.JS.Publish(t.Context(), "outbox.of.another", nil)
			c.must(err)
		}
	}
	purge := func() { c.must(c.stream().Purge(t.Context())) }
	// The checkpoint names no message if the source has stored none, or if they have expired.
	noMark := func() { c.setCheckpoint("streams", nil) }
	noFingerprint := func() { c.setCheckpoint("fingerprints", nil) }
	type steps = []func()
	const found, failed = "found", records.VerifyFailed
	for _, tc := range []struct {
		name           string
		before, during steps
		want           string
	}{
		{"unchanged", nil, steps{refill}, found},
		{"purged during the round", nil, steps{purge, refill}, records.VerifyRemoved},
		{"created again during the round", nil, steps{c.recreateStream}, failed},
		{"created again and refilled during the round", steps{noMark, noFingerprint}, steps{c.recreateStream, refill}, failed},
		{"created again before the round", steps{noMark, noFingerprint, c.recreateStream, refill}, nil, records.VerifyInDoubt},
		{"restored during the round", steps{noMark, noFingerprint}, steps{restore}, failed},
		{"restored and refilled during the round", steps{noFingerprint}, steps{restore, refill}, failed},
		{"restored before the round", steps{noMark, restore}, nil, failed},
	} {
		c.restoreNATS(whole)
		for _, step := range tc.before {
			step()
		}
		c.confirmAfter(tc.during)
		c.must(c.round.Run(t.Context()))
		record, err := records.Of(c.round.Source, c.round.NATS).ReadVerified(t.Context(), "public.outbox")
		c.must(err)
		got := record.Lapse
		if record.Found == 5 {
			got = found
		} else if c.round.Failed["public.outbox"] != nil && record.After == "" {
			got = failed
		}
		if got != tc.want || !record.Missing.IsZero() {
			t.Errorf("%s: the record is %+v and the errors are %v, want %q and no missing row", tc.name, record, c.round.Failed, tc.want)
		}
	}
}

// confirmAfter lets the next round wait for the slot. Meanwhile it takes some steps, and confirms all of the WAL.
func (c *checked) confirmAfter(steps []func()) {
	testkit.Eventually(c.t, timeout, func() bool {
		return testkit.Value[bool](c.t, c.URL, "SELECT NOT active FROM pg_replication_slots")
	}, "the slot is free")
	c.setCheckpoint("confirmable", "FFFF/0")
	c.exec("SELECT pg_logical_emit_message(true, 'test', '')")
	c.round.Waiting = func(string) error {
		for _, step := range steps {
			step()
		}
		steps = nil
		c.exec("SELECT pg_replication_slot_advance('tidegate', pg_current_wal_flush_lsn())")
		return nil
	}
}

func (c *checked) setCheckpoint(field string, value any) {
	bucket, err := c.JS.KeyValue(c.t.Context(), publish.Bucket)
	c.must(err)
	entry, err := bucket.Get(c.t.Context(), env.Source)
	c.must(err)
	var fields map[string]any
	c.must(json.Unmarshal(entry.Value(), &fields))
	fields[field] = value
	text, err := json.Marshal(fields)
	c.must(err)
	_, err = bucket.Put(c.t.Context(), env.Source, text)
	c.must(err)
}

func (c *checked) recreateStream() {
	config := c.stream().CachedInfo().Config
	c.must(c.JS.DeleteStream(c.t.Context(), env.Stream))
	_, err := c.JS.CreateStream(c.t.Context(), config)
	c.must(err)
}

// restoreStream takes the stream from a backup, with its time of creation, and keeps the buckets.
func (c *checked) restoreStream(backup string) {
	mixed := c.NATS.Backup(c.t)
	folders, err := filepath.Glob(filepath.Join(mixed, "jetstream", "*", "streams", env.Stream))
	if len(folders) != 1 {
		c.t.Fatalf("the stream has the folders %v: %v", folders, err)
	}
	folder, err := filepath.Rel(mixed, folders[0])
	c.must(err)
	c.must(os.RemoveAll(folders[0]))
	c.must(os.CopyFS(folders[0], os.DirFS(filepath.Join(backup, folder))))
	c.restoreNATS(mixed)
}

// restoreNATS returns when the test and the round are connected again.
func (c *checked) restoreNATS(backup string) {
	c.NATS.Restore(c.t, backup)
	testkit.Eventually(c.t, timeout, func() bool {
		if !c.round.NATS.Connected() || !c.JS.Conn().IsConnected() {
			return false
		}
		_, roundErr := c.round.NATS.OpenStream(c.t.Context(), env.Stream, nil)
		_, testErr := c.JS.Stream(c.t.Context(), env.Stream)
		return roundErr == nil && testErr == nil
	}, "NATS answers")
}
