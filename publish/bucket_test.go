package publish

import (
	"errors"
	"slices"
	"testing"
)

func TestAnEntryIsChangedOnlyAtTheRevisionThatWasRead(t *testing.T) {
	c, ctx := connect(t, startServer(t, nil)), testContext(t)
	bucket := must(c.EnsureParkedBucket(ctx, 1, false, "row.a", "row.b"))
	for _, key := range []string{"row.a.kept", "row.b.other", "row.a.rewritten", "row.a.removed"} {
		must(c.Put(ctx, key, nil, 0))
	}
	must(c.Put(ctx, "row.a.rewritten", nil, 3))

	for _, revision := range []uint64{0, 3} {
		if _, err := c.Put(ctx, "row.a.rewritten", nil, revision); !errors.Is(err, ErrChanged) {
			t.Errorf("a write over revision %d returns %v", revision, err)
		}
	}
	if err := errors.Join(c.Purge(ctx, "row.a.rewritten", 4), c.Purge(ctx, "row.a.removed", 4)); err != nil {
		t.Fatal(err)
	}

	var keys []string
	for m, err := range bucket.ReadKeys(ctx, "row.a.*") {
		keys = append(keys, must(m, err).Key())
	}
	if !slices.Equal(keys, []string{"row.a.kept", "row.a.rewritten"}) {
		t.Errorf("the keys are %v", keys)
	}
}

// The record of verification is rewritten all the time, so the sequences of a bucket lie far apart. Each start reads it.
func TestABucketWithoutSuchKeysIsReadInThreeRequests(t *testing.T) {
	c, ctx := connect(t, startServer(t, nil)), testContext(t)
	bucket := must(c.EnsureParkedBucket(ctx, 1, false, "row.a", "answer.a"))
	must(c.Put(ctx, "answer.a.ids", nil, 0))
	var revision uint64
	for range 200 {
		revision = must(c.Put(ctx, "answer.a.verified", nil, revision))
	}

	before := c.nc.Stats().OutMsgs
	for m, err := range bucket.ReadKeys(ctx, "row.a.*") {
		t.Errorf("read %v, %v", m, err)
	}
	if requests := c.nc.Stats().OutMsgs - before; requests > 3 {
		t.Errorf("%d requests, want at most 3", requests)
	}
}
