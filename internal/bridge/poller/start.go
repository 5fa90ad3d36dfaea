package poller

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Starter begins the sessions of a polling source, and keeps what one session leaves to the next.
type Starter struct {
	res     *instance.Resources
	fitness *fitness.Checker
	streams Streams
}

// NewStarter returns a starter. Nothing is connected yet.
func NewStarter(res *instance.Resources) *Starter {
	return &Starter{res: res, fitness: fitness.New(res.Config, res.Link)}
}

// Run publishes without a slot until something fails. Other instances may do the same at the same time.
func (s *Starter) Run(ctx context.Context) error {
	ctx = s.res.WatchSilence(ctx)
	if err := s.res.DialNATS(ctx); err != nil {
		return err
	}
	if err := s.streams.CheckWiped(ctx, s.res); err != nil {
		return err
	}
	if err := s.checkPolling(ctx); err != nil {
		return err
	}
	cp, err := s.streams.Load(ctx, s.res)
	if err != nil {
		return err
	}
	err = s.runPoller(ctx, cp)
	if wiped := s.checkWipedAfter(ctx, err); wiped != nil {
		return wiped
	}
	s.streams.Save(ctx, s.res, err)
	if errors.Is(err, context.Canceled) && s.res.Link.State().Up {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = s.res.Guard.Release(ctx, s.res.Conn) // otherwise the next start may wait for some seconds
	}
	return adviseOnLostBucket(err)
}

// adviseOnLostBucket corrects the hint if a poller has lost its bucket. Its parked rows are still pending in their tables, and Save has
// created the bucket again, so tidegate recover would find nothing.
func adviseOnLostBucket(err error) error {
	lost, ok := errors.AsType[*publish.LostError](err)
	if !ok || lost.Stream != publish.ParkedStream {
		return err
	}
	const hint = "start the bridge again with tidegate run. It parks the same rows again, and reports it if a stream has lost events too"
	return &exitcode.Error{Code: exitcode.NATS, Err: err, Hint: hint}
}

// runPoller prepares NATS and polls. Takeovers are recorded first, while no mark of this worker can be taken for another relay's.
func (s *Starter) runPoller(ctx context.Context, cp *publish.Checkpoint) error {
	if _, err := s.res.EnsureStreams(ctx, cp); err != nil {
		return err
	}
	if err := s.recordPolledTakeovers(ctx); err != nil {
		return err
	}
	if err := s.res.ShowGap(ctx); err != nil {
		return err
	}
	stopChecks := s.checkPoller(ctx)
	defer stopChecks()
	return newSession(s.res, &s.streams).run(ctx, s.res)
}

// checkWipedAfter returns an error if a session has ended with a loss that must not be recorded: NATS has lost everything, or does not
// answer whether it has. The next session looks again.
func (s *Starter) checkWipedAfter(ctx context.Context, cause error) error {
	if !errors.As(cause, new(*publish.LostError)) && !errors.Is(cause, jetstream.ErrStreamNotFound) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), source.AnswerTimeout)
	defer cancel()
	return s.streams.CheckWiped(ctx, s.res)
}

// checkPolling finds, before anything is written, whether the source or its rows have another owner.
func (s *Starter) checkPolling(ctx context.Context) error {
	sql, err := s.res.Source.ConnectSQL(ctx, "poll")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	if err := s.res.FindServer(ctx, sql); err != nil {
		return err
	}
	if err := s.res.CheckServer(ctx, nil); err != nil {
		return err
	}
	if err := s.res.Records().CheckKind(ctx); err != nil {
		return err
	}
	// This is asked each time, because this instance does not answer other pollers between two sessions.
	if err := CheckNoOtherSource(ctx, s.res.Source, sql, s.res.Conn); err != nil {
		return err
	}
	if err := s.res.Earlier().CheckIDs(ctx, sql); !kvrecord.StopsOneOutbox(err) { // the poller leaves such an outbox out
		return err
	}
	return nil
}

// checkPoller keeps a new polling instance unready while it lacks something that only its first row would show. It does not keep it from
// polling. A failed check is repeated until stop is called.
func (s *Starter) checkPoller(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := func() bool {
		err := s.fitness.FirstRow(ctx, s.res.Conn)
		return ctx.Err() != nil || fitness.Show(s.res.Health, s.res.Log, err)
	}
	var checking sync.WaitGroup
	needsCheck := !s.res.ForCommand && !s.res.Health.WasReady()
	if needsCheck && !done() {
		checking.Go(func() {
			for retry.Sleep(ctx, fitness.CheckEvery) == nil {
				if done() {
					return
				}
			}
		})
	}
	return func() {
		cancel()
		checking.Wait()
	}
}
