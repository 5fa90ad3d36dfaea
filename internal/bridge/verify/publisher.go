package verify

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/internal/process/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/slot"
)

// publisher requests that rows of the outboxes are published. The bridge that holds the slot does so, or one in this process if
// the slot is free. With a polling source, any instance does so. Only one command per source can do this at a time. What it has
// requested is published even if the command is killed.
type publisher struct {
	verifier     *Verifier
	conn         *pgx.Conn
	last         *parking.Asked
	own          *ownBridge
	holderReadAt time.Time // when the holder of the slot was last read
	free         time.Time // with polling: since when no instance has answered
	holder       holderWatch
	total        int64 // for Published
}

// Published is the progress of publishing.
type Published struct {
	Rows    int64             // published so far
	Given   int64             // requested so far
	Total   int64             // to publish; 0 if that is not known
	Refused map[string]string // why rows cannot be published, by "schema.table:id"

	// Parked counts the selected rows that a redelivery has left out, because they are parked, waiting or discarded.
	Parked int64
}

// wanted is a row to publish.
type wanted struct{ table, key string }

const (
	publishedAtOnce = 10_000 // rows per request, if their keys fit into a message
	attendEvery     = time.Second
)

// publisher returns a publisher, after waiting for the requests of an earlier command. The caller closes it. Errors are
// *exitcode.Error. With atOnce it does not wait for another instance to take a free slot. check is called before anything is written.
func (v *Verifier) publisher(ctx context.Context, atOnce bool, check func(*pgx.Conn) error) (p *publisher, err error) {
	p = &publisher{verifier: v}
	p.holder.atOnce = atOnce
	defer func() {
		if err != nil {
			err, p = errors.Join(errorpolicy.ToExit(err), p.close()), nil
		}
	}()
	if p.conn, err = v.Source.ConnectSQL(ctx, "publish"); err != nil {
		return p, err
	}
	if err := v.dialNATS(ctx); err != nil {
		return p, err
	}
	if err := records.Of(v.Source, v.conn).CheckOwner(ctx, p.conn); err != nil {
		return p, err
	}
	if err := check(p.conn); err != nil {
		return p, err
	}
	if _, err := v.conn.EnsureParkedBucket(ctx, v.Source.Replicas(), false, parking.Prefixes(v.Source.Config.Source.Name)...); err != nil {
		return p, errorpolicy.FromNATS(err)
	}
	if p.last, err = parking.Publishing(ctx, v.conn, v.Source.Config.Source.Name); err != nil {
		return p, errorpolicy.FromNATS(err)
	}
	if err := p.attend(ctx); err != nil {
		return p, err
	}
	if err := p.wait(ctx, func() {}); err != nil {
		return p, err
	}
	if p.last.More {
		v.Source.Log.InfoContext(notice.Wait.Mark(ctx), "another repair or replay may be running; waiting for its next request")
	}
	return p, busyError(p.last.WaitForNext(ctx))
}

// busyError returns the error of a command whose request could not be written or waited for.
func busyError(err error) error {
	if !errors.Is(err, parking.ErrBusy) {
		return errorpolicy.FromNATS(err)
	}
	return &exitcode.Error{Code: exitcode.Usage, Err: parking.ErrBusy, Hint: "wait until it is done; rows that it has requested are published even if it is stopped"}
}

// close stops the bridge in this process, if there is one, and returns its error.
func (p *publisher) close() error {
	if p.conn != nil {
		source.CloseSQL(context.Background(), p.conn)
	}
	return errorpolicy.ToExit(p.own.stop())
}

// attend starts a bridge in this process if no other has held the slot for verifyIdle. If that
// bridge has ended by itself, attend returns its error.
func (p *publisher) attend(ctx context.Context) (err error) {
	if err := p.own.ended(); err != nil {
		return err
	}
	now := time.Now()
	if p.own != nil || p.verifier.inBridge || now.Sub(p.holderReadAt) < attendEvery {
		return nil
	}
	p.holderReadAt = now
	if p.verifier.Source.Polls() { // whether an instance runs shows only when it answers, and one more does no harm
		if p.free.IsZero() {
			p.free = now
		}
		if now.Sub(p.free) > verifyIdle {
			p.own, err = startOwn(ctx, p.verifier)
		}
		return err
	}
	srv, err := slot.Inspect(ctx, p.conn, p.verifier.Source.Slot)
	if err != nil {
		return err
	}
	if p.holder.absent(srv.Slot, now) {
		p.own, err = startOwn(ctx, p.verifier)
	}
	return err
}

// wait returns when the bridge has finished the last request.
func (p *publisher) wait(ctx context.Context, each func()) error {
	if p.verifier.Source.Polls() {
		p.free = time.Time{}
	}
	for !p.last.Done {
		if err := p.attend(ctx); err != nil {
			return err
		}
		part, cancel := context.WithTimeout(ctx, attendEvery)
		err := p.last.Wait(part, each)
		cancel()
		if err != nil && (ctx.Err() != nil || !errors.Is(err, context.DeadlineExceeded)) {
			return errorpolicy.FromNATS(err)
		}
	}
	return nil
}

// publish publishes rows in their order, at most rate a second (0 is unlimited), and waits until they are stored or refused.
func (p *publisher) publish(ctx context.Context, rows iter.Seq2[wanted, error], r parking.Request, rate float64, onPublished func(Published)) (done Published, err error) {
	defer func() { err = errorpolicy.ToExit(err) }()
	done.Refused, done.Total = map[string]string{}, p.total
	var after decoder.LSN
	if !p.verifier.Source.Polls() {
		if after, err = outboxsql.InsertLSN(ctx, p.conn); err != nil {
			return done, err
		}
	}
	most := publishedAtOnce
	if rate > 0 {
		most = max(1, min(most, int(rate)))
	}
	began := time.Now()
	finish := func() error {
		if done.Given == 0 {
			return nil
		}
		given := done.Given - int64(len(p.last.Keys))
		progress := func() {
			done.Rows = given + int64(p.last.Finished) - int64(len(done.Refused)+len(p.last.Refused))
			if onPublished != nil {
				onPublished(done)
			}
		}
		if err := p.wait(ctx, progress); err != nil {
			return err
		}
		progress()
		for i, why := range p.last.Refused {
			done.Refused[p.last.Table+":"+event.KeyID(p.last.Keys[i])] = why
		}
		return nil
	}
	// send returns without waiting, so the next keys are read while the bridge publishes these.
	send := func(table string, keys []string, more bool) error {
		if err := finish(); err != nil || len(keys) == 0 {
			return err
		}
		if err := retry.AtRate(ctx, began, done.Given, rate); err != nil {
			return err
		}
		r.Action, r.Table, r.Keys, r.After, r.More = parking.Publish, table, keys, after.String(), more
		if err := p.last.Next(ctx, r); err != nil {
			return busyError(err)
		}
		done.Given += int64(len(keys))
		return nil
	}
	var table string
	var keys []string
	size := 0
	for row, err := range rows {
		if err != nil {
			return done, err
		}
		if len(keys) > 0 && (row.table != table || len(keys) >= most || size > p.verifier.conn.MaxEntry()/2) {
			if err := send(table, keys, true); err != nil {
				return done, err
			}
			keys, size = keys[:0:0], 0
		}
		table, keys, size = row.table, append(keys, row.key), size+max(len(row.key), len(`"10000":"refused",`))
	}
	if err := send(table, keys, false); err != nil {
		return done, err
	}
	err = finish()
	return done, err
}

// ownBridge is a bridge in this process, which runs because no other held the slot.
type ownBridge struct {
	leave    context.CancelFunc
	done     chan error
	reported bool // ended has returned its error
}

func startOwn(ctx context.Context, like *Verifier) (*ownBridge, error) {
	b, err := relay.New(like.Source.Config, like.Source.Log)
	if err != nil {
		return nil, err
	}
	if like.Source.Polls() {
		like.Source.Log.Info("no bridge answers; running one in this process")
	} else {
		like.Source.Log.Info("no bridge holds the slot; running one in this process", "slot", like.Source.Slot.Slot)
	}
	ctx, leave := context.WithCancel(context.WithoutCancel(ctx))
	o := &ownBridge{leave: leave, done: make(chan error, 1)}
	go func() { o.done <- b.RunOnce(ctx) }()
	return o, nil
}

// ended returns an error if the bridge has ended without being stopped.
func (o *ownBridge) ended() error {
	if o == nil {
		return nil
	}
	select {
	case err := <-o.done:
		o.done <- err
		o.reported = true
		if err == nil {
			err = errors.New("the bridge in this process stopped unexpectedly")
		}
		return err
	default:
		return nil
	}
}

func (o *ownBridge) stop() error {
	if o == nil {
		return nil
	}
	o.leave()
	err := <-o.done
	o.done <- err
	if o.reported {
		err = nil
	}
	return err
}
