package poller

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/publish"
)

// scriptedServer stands in for NATS. It refuses each message with an error, or sends an answer after a delay, or stays silent.
type scriptedServer struct {
	refusal error
	answer  string
	delay   time.Duration
	answers chan *nats.Msg
}

func (s *scriptedServer) PublishMsg(m *nats.Msg) error {
	if s.answer != "" {
		answer := &nats.Msg{Subject: m.Reply, Data: []byte(s.answer)}
		time.AfterFunc(s.delay, func() { s.answers <- answer })
	}
	return s.refusal
}

// sendingOneRow returns a sender that has passed a requested row to its publisher.
func sendingOneRow(server *scriptedServer, stream *publish.Stream) (*sender, *row) {
	const ackTimeout = time.Minute
	server.answers = make(chan *nats.Msg, 100)
	w := &sender{
		acks: &publish.Acks{C: server.answers}, atomics: &atomicSender{Sender: server},
		budget: inflight.NewBudget(1 << 20), waiting: map[int64]bool{}, counts: new(sync.Mutex),
		res: &instance.Resources{
			Config: &config.Config{}, Link: liveness.NewLink(), Health: health.NewHealth(0), Metrics: metrics.New("s"), Stats: metrics.NewStats(),
		},
	}
	w.res.Config.Publish.AckTimeout = ackTimeout
	w.res.Link.Back()
	w.publisher = ordered.New(w.atomics, "inbox", ordered.Options{AckTimeout: ackTimeout})

	r := &row{Row: new(inflight.Pool).Get(), requested: true}
	r.Owner, r.Pub.Stream = r, stream
	w.publisher.Add(&r.Pub, time.Now())
	return w, r
}

func TestWhatBecomesOfARowThatIsSent(t *testing.T) {
	const stored = `{"stream":"S","seq":1}`
	refused := func(code, errCode int) string {
		return fmt.Sprintf(`{"error":{"code":%d,"err_code":%d}}`, code, errCode)
	}
	tooLarge, forbidden, unavailable := refused(400, 10054), refused(400, 10060), refused(503, 10008)
	errRefused := errors.New("a refusal of the stream")
	stream := &publish.Stream{Name: "S"}
	shortOfTime := func(w *sender) { w.sendUntil = time.Now().Add(time.Second / 2) }

	for name, c := range map[string]struct {
		server                  scriptedServer
		before                  func(*sender)
		want                    error
		finished, unpublishable bool
	}{
		"it is stored":                       {server: scriptedServer{answer: stored}, finished: true},
		"the client finds it too large":      {server: scriptedServer{refusal: nats.ErrMaxPayload}, unpublishable: true},
		"the stream finds it too large":      {server: scriptedServer{answer: tooLarge}, unpublishable: true},
		"the refusal is not the row's fault": {server: scriptedServer{answer: forbidden}, want: errRefused},
		"NATS refuses the login":             {before: func(w *sender) { w.res.Link.Refused(nats.ErrAuthorization) }, want: nats.ErrAuthorization},
		"the time is up":                     {before: shortOfTime, want: errTimeIsUp},
		"the time is up during retries": {
			server: scriptedServer{answer: unavailable}, before: shortOfTime, want: context.DeadlineExceeded,
		},
		"it is an entry of the bucket": {
			server: scriptedServer{answer: tooLarge}, before: func(w *sender) { w.res.Bucket = stream }, want: errRefused,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, r := sendingOneRow(&c.server, stream)
			if c.before != nil {
				c.before(w)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()

			err := w.send(ctx)
			if errors.As(err, new(*publish.AckError)) {
				err = errRefused
			}
			if !errors.Is(err, c.want) || r.finished != c.finished || (r.Unpublishable != nil) != c.unpublishable {
				t.Errorf("%s: send returns %v; the row is finished: %t, unpublishable: %v", name, err, r.finished, r.Unpublishable)
			}
		})
	}
}

func TestDrainWaitsForASlowAnswerAndReportsALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &scriptedServer{answer: `{"stream":"S","seq":1}`, delay: 2 * grace}
		w, r := sendingOneRow(server, &publish.Stream{Name: "S"})
		_ = w.publisher.Tick(time.Now())
		if err := w.drain(t.Context(), errTimeIsUp); !errors.Is(err, errTimeIsUp) || !r.finished {
			t.Errorf("the batch ends with %v; the row is finished: %t", err, r.finished)
		}
	})

	// Two different answers to one message show that one is forged, so no row of the batch may be marked.
	synctest.Test(t, func(t *testing.T) {
		server := &scriptedServer{answer: `{"stream":"S","seq":1}`}
		w, _ := sendingOneRow(server, &publish.Stream{Name: "S"})
		_ = w.publisher.Tick(time.Now())
		first := <-server.answers

		server.delay = time.Second
		second := &row{Row: new(inflight.Pool).Get()}
		second.Owner, second.Pub.Stream, second.Pub.Aggregate = second, &publish.Stream{Name: "S"}, []byte("other")
		w.publisher.Add(&second.Pub, time.Now())
		_ = w.publisher.Tick(time.Now())
		server.answers <- first
		server.answers <- &nats.Msg{Subject: first.Subject, Data: []byte(`{"stream":"S","seq":7}`)}

		if err := w.drain(t.Context(), context.Canceled); !publish.IsLoss(err) {
			t.Errorf("the batch ends with %v, want a loss", err)
		}
	})
}
