package deliver

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// turn is the right to make one request.
type turn struct {
	*Delivery
	id   string
	past past
	// leave frees the request's place in the gate. It may be called again.
	leave func()
}

// Await returns when an event may be sent.
func (d *Delivery) Await(ctx context.Context, id string, parked bool) (receiver.Turn, error) {
	p := d.judge.pastOf(id)
	t := &turn{Delivery: d, id: id, past: p}
	if p.suspect {
		if err := d.awaitSolo(ctx, parked); err != nil {
			return nil, err
		}
	}

	leave, err := d.gate.enter(ctx, p)
	if err != nil {
		t.endSolo()
		return nil, err
	}
	t.leave = sync.OnceFunc(leave)
	return t, nil
}

// awaitSolo waits until no other suspect is being sent. Each may hang until the timeout, which is too long for an event in memory.
func (d *Delivery) awaitSolo(ctx context.Context, parked bool) error {
	patience := time.NewTicker(maxPauseInMemory)
	defer patience.Stop()
	if parked {
		patience.Stop()
	}

	for {
		select {
		case d.solo <- struct{}{}:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-patience.C:
			if state := d.health.state(); !state.down() && d.gate.refusals().Cause == "" {
				return receiver.ErrAside
			}
		}
	}
}

func (t *turn) endSolo() {
	if t.past.suspect {
		<-t.solo
	}
}

// Cancel gives the turn back.
func (t *turn) Cancel() {
	t.leave()
	t.endSolo()
}

// Send posts an event, and returns what follows from the answer.
func (t *turn) Send(ctx context.Context, event *receiver.Event) receiver.Result {
	defer t.Cancel()

	var e evidence
	if t.past.suspect {
		e.before = t.health.check(ctx)
	}
	state, breaksBefore := t.health.state(), t.breaks.Load()
	e.reply = t.app.post(ctx, event)

	switch {
	case e.kind == accepted:
		t.accept(ctx, state)
		return receiver.Result{Outcome: receiver.Accepted}
	case ctx.Err() != nil:
		return receiver.Result{Outcome: receiver.Later}
	case e.kind == unsent:
		t.health.set(e.asOutage(time.Now()))
	case e.kind == broken:
		// The turn lasts through the probe, so that fewer requests meet an application that has crashed.
		t.breaks.Add(1)
		e.after = t.health.check(ctx)
		e.brokeWithOthers = t.breaks.Load() > breaksBefore+1
	case e.kind == rejected: // Many applications answer 500 while their database is down.
		t.leave()
		e.after = t.health.check(ctx)
	}

	e.outage = state.down() || !state.lasts()
	e.allRefused = t.gate.refusals().Cause != ""
	e.now = time.Now()
	v := t.judge.decide(t.id, e)
	switch {
	case v.slows:
		t.slowDown(ctx, e.reply)
	case e.kind == notNow && t.past.singledOut():
		t.gate.refusedAgain()
	case e.kind == rejected && v.Outcome == receiver.Failed: // It has passed every limit, so earlier refusals are over.
		t.gate.accepted(t.past.singledOut())
	}
	return v.Result
}

// accept notes an accepted event. state is that at the beginning of its request.
func (t *turn) accept(ctx context.Context, state healthState) {
	t.gate.accepted(t.past.singledOut())
	t.leave()

	first := t.judge.accept(t.id)
	if first || state.down() && state.lasts() {
		t.health.learn(ctx)
	}
}

// slowDown lowers the rate. If every event gets 503, it asks whether the application is down, so that another instance can take over.
func (t *turn) slowDown(ctx context.Context, r reply) {
	const probeAfter = 4 * longRun
	if inRow := t.gate.refused(r); inRow >= probeAfter && r.status == http.StatusServiceUnavailable {
		t.health.check(ctx)
	}
}
