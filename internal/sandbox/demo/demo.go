// Package demo shows the whole path on one machine: a throwaway PostgreSQL with PostGIS, a JetStream server in this
// process, an application that edits features and takes orders, the bridge, and a consumer. At the end it compares the
// outbox tables with the whole stream. Unless its data is to be kept, it leaves nothing behind, even if it is killed.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// arrivalTimeout is how long no message may arrive before the remaining rows count as missing.
const arrivalTimeout = 15 * time.Second

// Options are the settings of the demo.
type Options struct {
	Duration time.Duration // of writing; 0 writes until ctx ends
	Rate     float64       // transactions per second
	Source   string        // source.kind of the bridge; "": wal
	Keep     bool          // keep the data in a folder
	JSON     bool          // print only the summary, as JSON
	Out      io.Writer     // events and summary
	Progress io.Writer     // progress messages
	Story    bool          // play the scenes of failures, and ignore Duration
	Program  string        // the path of tidegate, for Story
	Bridge   Bridge        // without Story
	Console  func(*config.Config) (Console, error)
}

// Run runs the demo. If ctx ends while rows are written, Run still waits for the committed rows and compares them, except in
// a story. If rows and messages differ, the error is an *exitcode.Error with code Found.
func Run(ctx context.Context, o Options) error {
	play := o.play
	if o.Story {
		play = o.playStory
		o.say("starting a throwaway PostgreSQL and NATS; Ctrl-C stops them")
	}
	e, err := prepare(ctx, o.Keep, o.step)
	if err != nil {
		return err
	}
	summary, err := play(ctx, e)
	if closeErr := e.close(); closeErr != nil {
		err = errors.Join(err, fmt.Errorf("clean up: %w", closeErr))
	}
	if o.Keep {
		o.say("%s", e.howToLook())
	}
	if err != nil {
		return err
	}
	show := summary.print
	if o.JSON {
		show = summary.printJSON
	}
	if err := show(o.Out); err != nil {
		return fmt.Errorf("print summary: %w", err)
	}
	return summary.auditError()
}

func (o Options) say(format string, args ...any) {
	fmt.Fprintf(o.Progress, "demo: "+format+"\n", args...)
}

// step reports a step of the start. A story leaves these out.
func (o Options) step(format string, args ...any) {
	if !o.Story {
		o.say(format, args...)
	}
}

// play runs the demo on the prepared servers.
func (o Options) play(ctx context.Context, e *environment) (*Summary, error) {
	if err := o.migrate(ctx, e); err != nil {
		return nil, startError(ctx, err)
	}
	o.say("starting the bridge")
	bridge, err := e.startBridge(ctx, o.Source, o.Bridge)
	if err != nil {
		return nil, startError(ctx, err)
	}

	address, stopConsole := o.startConsole(ctx, bridge.cfg)
	defer stopConsole()
	if address != "" {
		o.say("open this page to see the events in a list and on a map, until the demo ends:\n\n    %s\n", address)
	}

	l := newLedger()
	o.say("to connect:\nexport DATABASE_URL='%s' NATS_URL='%s'", e.appURL, e.natsURL)
	layer, err := o.follow(ctx, e, bridge, l)
	var verified []records.Verification
	if err == nil {
		committed, _, _ := l.counts()
		verified = bridge.awaitVerified(context.WithoutCancel(ctx), committed)
	}
	if stopErr := bridge.stop(); stopErr != nil {
		err = stopErr // it caused the other error
	}
	if err != nil {
		return nil, err
	}

	summary, err := compare(context.WithoutCancel(ctx), e, bridge.cfg.Polls())
	if err != nil {
		return nil, err
	}
	summary.Layer = layer
	summary.Verified = verified
	summary.polled = bridge.cfg.Polls()
	summary.complete(e, l)
	return summary, nil
}

func (o Options) migrate(ctx context.Context, e *environment) error {
	o.step("creating the tables")
	if _, err := migrations.Up(ctx, e.postgres.URL(database), migrations.Options{RequirePostGIS: true}); err != nil {
		return err
	}
	conn, err := e.connect(ctx)
	if err != nil {
		return fmt.Errorf("connect to the new cluster: %w", err)
	}
	defer conn.Close(ctx)
	if _, err := conn.Exec(ctx, ordersSQL+";"+layerSQL); err != nil {
		return fmt.Errorf("create the tables orders and bikes: %w", err)
	}
	return e.makeAppRole(ctx, conn)
}

// follow writes rows and reads messages until every committed row has arrived, or no more messages come. With polling there is no Layer.
func (o Options) follow(ctx context.Context, e *environment, bridge *running, l *ledger) (*Layer, error) {
	var printing sync.Mutex
	bikes := &layerCopy{bikes: map[int64]bike{}}
	for _, s := range bridge.cfg.Streams {
		c, err := consume(ctx, e.nats, s.Name, 0, func(m jetstream.Msg) {
			at := time.Now()
			if s.Name == layerStream {
				bikes.apply(m.Data())
			} else {
				l.receive(m, at)
			}
			if !o.JSON {
				printing.Lock()
				defer printing.Unlock()
				fmt.Fprint(o.Out, line(at, m.Subject(), m.Headers(), m.Data()))
			}
		})
		if err != nil {
			return nil, err
		}
		defer c.close()
	}

	o.say("writing %g transactions per second%s; Ctrl-C stops early", o.Rate, o.span())
	if err := o.write(ctx, e, bridge, l); err != nil {
		return nil, err
	}

	committed, arrived, _ := l.counts()
	o.say("finished writing; %d of %s %s arrived", arrived, units.Rows(committed), units.Agree(arrived, "has", "have"))
	ctx = context.WithoutCancel(ctx)
	if err := drain(ctx, bridge.ended, l); err != nil || bridge.cfg.Polls() {
		return nil, err
	}
	return bikes.await(ctx, e)
}

func (o Options) span() string {
	if o.Duration == 0 {
		return ""
	}
	return " for " + o.Duration.String()
}

// write runs the writers for the duration, or until ctx or the bridge ends.
func (o Options) write(ctx context.Context, e *environment, bridge *running, l *ledger) error {
	if o.Duration > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.Duration)
		defer cancel()
	}
	return write(ctx, e.postgres.URL(database), o.Rate, l, bridge.ended)
}

// drain waits until every committed row has arrived, or none has for a while.
// Missing rows are no error here: the comparison reports them. It fails if the bridge or ctx ends.
func drain(ctx context.Context, bridgeEnded <-chan struct{}, l *ledger) error {
	last, since := -1, time.Now()
	return poll(ctx, "wait for the stream", func() (bool, error) {
		select {
		case <-bridgeEnded:
			return false, errEnded
		default:
		}
		committed, arrived, _ := l.counts()
		if arrived != last {
			last, since = arrived, time.Now()
		}
		return arrived >= committed || time.Since(since) > arrivalTimeout, nil
	})
}
