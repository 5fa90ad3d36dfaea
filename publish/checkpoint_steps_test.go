package publish

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
)

// checkpointFailure is one way in which writing a checkpoint fails.
type checkpointFailure struct {
	name    string
	applied bool
	update  func(f *faultyUpdate, ctx context.Context, value []byte, revision uint64) (uint64, error)
	// detected is set if Save itself finds out that the checkpoint was written.
	detected bool
}

var checkpointFailures = []checkpointFailure{
	{
		name: "not written", update: func(*faultyUpdate, context.Context, []byte, uint64) (uint64, error) { return 0, nats.ErrTimeout },
	},
	{
		name: "written, reply lost", applied: true, detected: true,
		update: func(f *faultyUpdate, ctx context.Context, value []byte, revision uint64) (uint64, error) {
			if _, err := f.KeyValue.Update(ctx, "app.prod", value, revision); err != nil {
				return 0, err
			}
			return 0, nats.ErrTimeout
		},
	},
	{
		name: "written, context cancelled", applied: true,
		update: func(f *faultyUpdate, ctx context.Context, value []byte, revision uint64) (uint64, error) {
			if _, err := f.KeyValue.Update(ctx, "app.prod", value, revision); err != nil {
				return 0, err
			}
			f.cancel()
			return 0, ctx.Err()
		},
	},
}

// faultyUpdate fails once.
type faultyUpdate struct {
	jetstream.KeyValue
	failure checkpointFailure
	cancel  context.CancelFunc
	done    bool
}

func (f *faultyUpdate) Update(ctx context.Context, key string, value []byte, revision uint64) (uint64, error) {
	if f.done {
		return f.KeyValue.Update(ctx, key, value, revision)
	}
	f.done = true
	return f.failure.update(f, ctx, value, revision)
}

// After a write without a reply, Save must not mistake its own entry for another instance's. It returns nil only if the entry is written.
func TestFailedCheckpointWriteIsNoConflict(t *testing.T) {
	s := startServer(t, nil)
	for _, failure := range checkpointFailures {
		t.Run(failure.name, func(t *testing.T) {
			c := connect(t, s)
			k, _ := openCheckpoints(t, c)
			old, failed, next := testCheckpoint(), testCheckpoint(), testCheckpoint()
			old.Position.Index, failed.Position.Index, next.Position.Index = 1, 2, 3
			if err := k.Save(testContext(t), slotlock.None, old); err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithCancel(testContext(t))
			defer cancel()
			k.kv = &faultyUpdate{KeyValue: k.kv, failure: failure, cancel: cancel}
			err := k.Save(ctx, slotlock.None, failed)
			if class, _ := Classify(err); (err == nil) != failure.detected || !failure.applied && class != Transient {
				t.Fatalf("Save: %v", err)
			}
			want := old.Position
			if failure.applied {
				want = failed.Position
			}
			if _, got := openCheckpoints(t, c); got.Position != want {
				t.Fatalf("the entry is at %v, want %v", got.Position, want)
			}
			if err := k.Save(testContext(t), slotlock.None, next); err != nil {
				t.Fatalf("the next write: %v", err)
			}
			if _, got := openCheckpoints(t, c); got.Position != next.Position {
				t.Fatalf("the entry is at %v, want %v", got.Position, next.Position)
			}
		})
	}
}
