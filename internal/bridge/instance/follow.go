package instance

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/publish"
)

// CheckEvery is the interval at which the streams are checked.
const CheckEvery = 1500 * time.Millisecond

// FollowStreams follows the settings and consumers of the streams while the source is polled. It returns ErrStreamChanged, or an
// error when ctx ends.
func (r *Resources) FollowStreams(ctx context.Context) error {
	isOutdated := func(st *publish.Stream) bool {
		outdated, err := st.Outdated(ctx)
		return err == nil && outdated // without an answer, the next call decides
	}
	for {
		if err := retry.Sleep(ctx, CheckEvery); err != nil {
			return err
		}
		if err := r.CheckSettings(ctx, isOutdated); err != nil {
			return err
		}
	}
}

// CheckSettings returns ErrStreamChanged if a stream has other settings, and reports rows that wait for a consumer, and a contest.
func (r *Resources) CheckSettings(ctx context.Context, isOutdated func(*publish.Stream) bool) error {
	r.showContest(ctx)

	var (
		seen    []*publish.Stream
		problem string
	)
	for _, o := range r.Source.All() {
		st := o.Stream
		if slices.Contains(seen, st) {
			continue
		}
		seen = append(seen, st)
		if isOutdated(st) {
			r.Log.Info("stream settings changed; restarting the session", "stream", st.Name)
			return inflight.ErrStreamChanged
		}
		if in, err := st.ReadInterest(ctx); err != nil {
			problem = err.Error()
		} else if in.Missed != "" {
			problem = fmt.Sprintf("stream %s has retention interest and no consumer for %q, so it would drop these events: add a consumer", st.Name, in.Missed)
		}
	}

	if problem == "" {
		r.Health.Clear(health.ProblemConsumers)
	} else if ctx.Err() == nil {
		if !r.Health.Reported(health.ProblemConsumers) {
			r.Log.Warn("rows wait for a consumer", "reason", problem)
		}
		r.Health.Report(health.ProblemConsumers, problem)
	}
	return nil
}

// readInterest reads the consumers of the rows' streams. It is called after the rows were read from PostgreSQL, so a row is never
// sent for a consumer that was deleted before its commit.
func readInterest(ctx context.Context, items []inflight.Item) {
	seen := make([]*publish.Stream, 0, 4)
	for _, it := range items {
		r := it.Row
		hasStream := r != nil && r.Outbox != nil && r.Outbox.Stream != nil
		if hasStream && !slices.Contains(seen, r.Outbox.Stream) {
			seen = append(seen, r.Outbox.Stream)
			_, _ = r.Outbox.Stream.ReadInterest(ctx) // after an error the rows wait, and CheckSettings tries again and reports it
		}
	}
}

// Refusal describes health.ProblemPublish for streams that refuse messages. reason is one of publish.Classify.
func Refusal(reason string, streams ...string) string {
	return "the stream does not accept messages: " + reason + " in " + strings.Join(streams, ", ")
}
