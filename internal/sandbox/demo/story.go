package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"syscall"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/reaper"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

const (
	// storyTimeout ends a story in which a scene waits in vain.
	storyTimeout = 5 * time.Minute
	// redelivery is when the consumer gets a message again that was on its way while NATS stopped.
	redelivery     = 2 * time.Second
	footerInterval = 200 * time.Millisecond
)

// story holds what the scenes act on. The bridge, the monitor and the commands are processes of their own.
type story struct {
	options Options
	env     *environment
	cfg     *config.Config
	program program
	ledger  *ledger
	out     *screen.Screen
	footer  *screen.Footer
	events  chan jetstream.Msg // the first to arrive

	scene    int
	bridge   *process
	consumer *consumer
}

// playStory plays the scenes on the prepared servers, and audits the result.
func (o Options) playStory(ctx context.Context, e *environment) (*Summary, error) {
	if err := o.migrate(ctx, e); err != nil {
		return nil, startError(ctx, err)
	}
	cfg, err := e.configure(o.Source, "")
	if err != nil {
		return nil, err
	}
	leash, err := reaper.Hold(filepath.Join(e.dir, "processes")) // not the folder itself, which may be kept
	if err != nil {
		return nil, err
	}

	s := &story{
		options: o, env: e, cfg: cfg, ledger: newLedger(),
		program: program{path: o.Program, dir: e.dir, leash: leash},
		events:  make(chan jetstream.Msg, 100),
	}
	if o.JSON {
		o.Out = io.Discard
	}
	s.out, s.footer = screen.WithFooter(o.Out)

	summary, err := s.run(ctx)
	switch {
	case err != nil && ctx.Err() != nil:
		err = fmt.Errorf("the demo ended before its audit: %w", context.Cause(ctx))
	case err != nil:
		err = &exitcode.Error{Code: exitcode.Code(err), Err: err, Hint: "run it again with --keep and read the bridge's log"}
	}
	return summary, errors.Join(err, leash.Release())
}

// run plays the scenes while the writers run, then stops the writers, and audits. An error of either ends both. Processes that still run are
// killed when it returns.
func (s *story) run(ctx context.Context) (*Summary, error) {
	ctx, cancel := context.WithTimeout(ctx, storyTimeout)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)

	if err := s.startBridge(ctx); err != nil {
		return nil, err
	}
	if err := s.startConsumer(ctx); err != nil {
		return nil, err
	}
	defer s.stopConsumer()

	address, stopConsole := s.options.startConsole(ctx, s.cfg)
	defer stopConsole()
	s.out.Say("An application commits events to PostgreSQL, and the bridge publishes them to NATS. The application keeps writing while things break.")
	var pinned []string
	if address != "" {
		pinned = []string{"console  " + address}
		s.out.Exact(screen.Plain, "", pinned[0])
	}
	defer s.showCounts(ctx, pinned)()

	writing, stopWriting := context.WithCancel(ctx)
	defer stopWriting()
	written := make(chan struct{})
	group.Go(func() error {
		defer close(written)
		return write(writing, s.env.postgres.URL(database), s.options.Rate, s.ledger, nil)
	})

	var summary *Summary
	group.Go(func() (err error) {
		if err := s.playScenes(ctx); err != nil {
			return err
		}
		stopWriting()
		<-written
		summary, err = s.audit(ctx)
		return err
	})
	err := group.Wait()
	return summary, err
}

// showCounts keeps the counts and other lines in view, until ctx ends or stop is called.
func (s *story) showCounts(ctx context.Context, lines []string) (stop func()) {
	return retry.InBackground(ctx, func(ctx context.Context) {
		defer s.footer.Show()
		for retry.Sleep(ctx, footerInterval) == nil {
			committed, arrived, _ := s.ledger.counts()
			counts := fmt.Sprintf("events   %d committed, %d received, %d waiting", committed, arrived, committed-arrived)
			s.footer.Show(append([]string{counts}, lines...)...)
		}
	})
}

func (s *story) startBridge(ctx context.Context) (err error) {
	if s.bridge, err = s.program.start(ctx, "bridge.log", nil, "run"); err != nil {
		return err
	}
	return s.bridge.awaitReady(ctx, s.cfg.HTTP.Listen)
}

func (s *story) startConsumer(ctx context.Context) (err error) {
	s.consumer, err = consume(ctx, s.env.nats, stream, redelivery, func(m jetstream.Msg) {
		s.ledger.receive(m, time.Now())
		select {
		case s.events <- m:
		default:
		}
	})
	return err
}

func (s *story) stopConsumer() {
	if s.consumer != nil {
		s.consumer.close()
		s.consumer = nil
	}
}

// audit waits for the last rows, stops the bridge, and compares the outboxes with the stream.
func (s *story) audit(ctx context.Context) (*Summary, error) {
	if err := drain(ctx, s.bridge.ended, s.ledger); err != nil {
		return nil, err
	}
	s.bridge.end(syscall.SIGTERM)

	s.begin("The audit")
	s.narrate("It compares every row with the whole stream, without the bridge's code.")
	summary, err := compare(ctx, s.env, s.cfg.Polls())
	if err != nil {
		return nil, err
	}
	summary.complete(s.env, s.ledger)
	summary.hadOutages = true
	return summary, nil
}
