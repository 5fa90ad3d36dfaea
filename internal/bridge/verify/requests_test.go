package verify

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newJob returns a job of a polling source, whose requests the test has to answer.
func newJob(t *testing.T) *job {
	conn, err := publish.Connect(t.Context(), publish.Config{URL: testkit.NATS(t).URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	must(t, err)
	t.Cleanup(conn.Close)
	_, err = conn.EnsureParkedBucket(t.Context(), 1, false, parking.Prefixes("app")...)
	must(t, err)

	cfg := &config.Config{}
	cfg.Source.Name, cfg.Source.Kind = "app", "poll"
	p := &publisher{verifier: &Verifier{Source: &source.Source{Config: cfg}, conn: conn, inBridge: true}}
	must(t, p.takeTurn(t.Context()))
	return &job{publisher: p, request: parking.Request{Late: event.LateReplay, Run: "monday"}}
}

// answerUntil answers requests as a bridge that refuses the last row of each. It returns them when the job has ended.
func answerUntil(t *testing.T, conn *publish.Conn, ended <-chan error) (requests []*parking.Request) {
	bucket, err := conn.JetStream().KeyValue(t.Context(), publish.ParkedBucket)
	must(t, err)
	watcher, err := bucket.Watch(t.Context(), parking.PublishingKey("app"))
	must(t, err)
	defer watcher.Stop()

	for {
		select {
		case err := <-ended:
			must(t, err)
			return requests
		case entry := <-watcher.Updates():
			if entry == nil {
				continue
			}
			r, err := parking.ReadRequest(&publish.Message{Data: entry.Value()})
			must(t, err)
			requests = append(requests, r)

			answer, err := json.Marshal(parking.Answer{Done: true, Finished: len(r.Keys), Refused: map[int]string{len(r.Keys) - 1: "too large"}})
			must(t, err)
			_, err = bucket.Put(t.Context(), parking.AnswerKey("app", entry.Revision()), answer)
			must(t, err)
		}
	}
}

func TestEachRowIsRequestedOnceAndEachRefusalIsKept(t *testing.T) {
	var rows []wanted
	add := func(table string, count, digits int) {
		for n := range count {
			rows = append(rows, wanted{table, fmt.Sprintf("%0*d", digits, n)})
		}
	}
	add("few", 2, 1)
	add("many", maxRequestRows+2, 1)
	add("long", 600, 2000)
	add("one", 1, 1)

	j := newJob(t)
	ended := make(chan error, 1)
	go func() {
		ended <- j.publish(t.Context(), func(yield func(wanted, error) bool) {
			for _, row := range rows {
				if !yield(row, nil) {
					return
				}
			}
		})
	}()
	requests := answerUntil(t, j.verifier.conn, ended)

	var requested []wanted
	refused := map[string]string{}
	for i, r := range requests {
		for _, key := range r.Keys {
			requested = append(requested, wanted{r.Table, key})
		}
		refused[r.Table+":"+r.Keys[len(r.Keys)-1]] = "too large"
		if r.More != (i < len(requests)-1) || r.Run != "monday" || r.Late != event.LateReplay {
			t.Errorf("request %d: more %t, run %q, late %q", i, r.More, r.Run, r.Late)
		}
	}
	if !slices.Equal(requested, rows) || !maps.Equal(j.done.Refused, refused) || j.done.Rows != int64(len(rows)-len(refused)) {
		t.Errorf("of %d rows, %d are requested, %d published and %d refused", len(rows), len(requested), j.done.Rows, len(j.done.Refused))
	}

	unreadable := errors.New("the rows cannot be read")
	next := job{publisher: j.publisher}
	err := next.publish(t.Context(), func(yield func(wanted, error) bool) { yield(wanted{}, unreadable) })
	if !errors.Is(err, unreadable) {
		t.Errorf("the job ends with %v", err)
	}
}
