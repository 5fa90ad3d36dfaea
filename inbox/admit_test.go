package inbox

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// foreignOwner is a Store whose consumer reads another stream. Its instances give a sign of life whenever runs returns true.
type foreignOwner struct {
	Store
	transaction
	runs  func() bool
	beats int
}

func (*foreignOwner) commit(context.Context) error { return nil }

func (o *foreignOwner) begin(_ context.Context, dest []any, text string, _ ...any) (transaction, error) {
	if text != tenureSQL {
		return o, nil
	}
	if o.runs() {
		o.beats++
	}
	_, err := fmt.Sscan(fmt.Sprintf("other holder %d 0 0", o.beats), dest...)
	return o, err
}

type (
	emptyJetStream struct{ jetstream.JetStream }
	emptyStream    struct{ jetstream.Stream }
)

func (emptyJetStream) Stream(context.Context, string) (jetstream.Stream, error) {
	return emptyStream{}, nil
}

func (emptyStream) CachedInfo() *jetstream.StreamInfo { return &jetstream.StreamInfo{} }

func TestOnlyAStoppedConsumerMovesToAnotherStream(t *testing.T) {
	for name, c := range map[string]struct {
		stopsAt, returnsAt time.Duration
		refused            bool
	}{
		"its instances run":     {0, 0, true},
		"they restart":          {3 * time.Second, 25 * time.Second, true},
		"they pause briefly":    {0, 8 * time.Second, true},
		"they have stopped":     {0, time.Hour, false},
		"they stop a bit later": {10 * time.Second, time.Hour, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			owner := &foreignOwner{runs: func() bool { return time.Since(began) < c.stopsAt || time.Since(began) > c.returnsAt }}
			newcomer := &Consumer{js: emptyJetStream{}, log: slog.New(slog.DiscardHandler), tuning: tuning{notice: 5 * time.Second, standby: time.Second}}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			err := newcomer.outwaitOtherStream(ctx, owner)
			if (explain(err) != nil) != c.refused || (newcomer.admitted == tenure{}) != c.refused {
				t.Errorf("%s: admitted to %v with the error %v", name, newcomer.admitted, err)
			}
		})
	}
}
