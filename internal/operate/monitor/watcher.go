package monitor

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/login"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// Check is what one look at PostgreSQL and the bridge has shown.
type Check struct {
	// Slots is empty if Err is set. LoginRefused means that this is the reason.
	Slots        []slotmonitor.Report
	Err          error
	LoginRefused bool
	// Server may be nil. Its other slots are not used, because Slots has them too.
	Server *slotmonitor.Server
	// Answer is nil if no bridge of this source has answered.
	Answer *bridgestatus.Status
	// Backlog is that of polled tables, or nil. BacklogErr says why the monitor could not count it, or a part of it.
	Backlog    *slotmonitor.Backlog
	BacklogErr error
}

// watcher makes the checks. It belongs to one goroutine.
type watcher struct {
	config  *config.Config
	options slotmonitor.Options
	last    *lastSeen
	judge   *Judge
	alerter *alert.Alerter
	// polled is set only with polling. counter counts its backlog.
	polled  *source.Source
	counter polled.Counter
	// asked means that the bridge has been asked before.
	asked bool
}

func newWatcher(cfg *config.Config, o slotmonitor.Options, last *lastSeen) (*watcher, error) {
	o.Shared = pgsession.NewShared(o.Connect, 0)
	w := &watcher{config: cfg, options: o, last: last, judge: NewJudge(cfg, o.Limits), alerter: NewAlerter(cfg, o.Log)}
	if cfg.Polls() {
		src, err := source.New(cfg, o.Log)
		if err != nil {
			return nil, err
		}
		w.polled = src
	}
	return w, nil
}

// watch checks at each interval, and returns nil when ctx ends.
func (w *watcher) watch(ctx context.Context) error {
	o := w.options
	defer o.Shared.Reset()

	var answer *bridgestatus.Status
	o.Bridge = func(ctx context.Context) *slotmonitor.Bridge {
		answer = w.ask(ctx)
		if answer == nil {
			return nil
		}
		return &answer.Bridge
	}
	o.SeenServer = w.last.metrics.ShowServer
	o.Seen = func(reports []slotmonitor.Report, err error) {
		w.last.set(reports, err)
		if err != nil { // The look may not have got as far as the bridge.
			answer = w.ask(ctx)
		}
		w.observe(ctx, Check{Slots: reports, Server: w.last.metrics.Server(), Err: err, Answer: answer})
	}

	slotmonitor.Watch(ctx, o)
	return nil
}

// ask returns the status of the bridge, or nil if none of this source answers.
func (w *watcher) ask(ctx context.Context) *bridgestatus.Status {
	answer, err := bridgestatus.AskConfigured(ctx, w.config, w.config.HTTP.Listen)
	if err != nil && !w.asked {
		w.options.Log.Info("no bridge answers: until one does, NATS, parked rows and consumers are not watched",
			"error", err, "hint", "if the bridge runs elsewhere, give its address with --listen HOST:9464")
	}
	w.asked = true
	return answer
}

// observe completes a check, and passes its findings on.
func (w *watcher) observe(ctx context.Context, c Check) {
	fault, _ := w.config.ConnectionFaults()
	c.LoginRefused = c.Err != nil && fault == login.Refused

	switch {
	case w.polled == nil || c.Err != nil:
	case c.Answer != nil:
		c.Backlog = c.Answer.Backlog
	default:
		c.Backlog, c.BacklogErr = w.count(ctx)
	}
	if w.polled != nil {
		w.last.setBacklog(c.Backlog, c.BacklogErr)
	}

	if findings, judged := w.judge.Findings(c); judged && ctx.Err() == nil {
		w.alerter.Observe(findings)
	}
}

// count returns the backlog of the polled tables, for want of a bridge that reports it. If only some cannot be read, it returns
// the backlog of the others with the error.
func (w *watcher) count(ctx context.Context) (*slotmonitor.Backlog, error) {
	const timeout = 10 * time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	conn, err := w.options.Shared.Borrow(ctx)
	if err != nil {
		return nil, err
	}
	defer w.options.Shared.Return(conn)

	backlog, unread, err := w.counter.CountSource(ctx, conn, w.polled)
	if err != nil {
		return nil, err
	}
	return &backlog, unread
}
