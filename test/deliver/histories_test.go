package deliver_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

var firstSeed = flag.Uint64("seed", 1, "the first seed of the random histories")

// These events are bad until the end of a history. Each aggregate is named after what its second event does.
var badEvents = []event{{"fails", 2}, {"hangs", 2}, {"panics", 2}, {"crashes", 2}, {"refused", 2}}

// history is two instances behind PgBouncer, and their application behind nginx.
type history struct {
	*system
	random    *rand.Rand
	pg        *testkit.PG
	instances [2]*testkit.Process
	flags     []string
	// switches is the folder of the files whose existence changes what nginx does.
	switches string

	// supervised means that a crashed application is started again.
	supervised, healed atomic.Bool
	restarts           sync.WaitGroup
}

func TestRandomHistoriesDeliverEveryOtherEventOnceAndInOrder(t *testing.T) {
	t.Parallel()
	for i := range testkit.Repeats(1, 8) {
		seed := *firstSeed + uint64(i)
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			h := newHistory(t, seed)
			faults := map[string]func(){
				"kill an instance": h.killInstance, "stop an instance": h.stopInstance, "kill the application": h.killApplication,
				"deploy": h.deploy, "limit the rate": h.limitRate, "stop the database": h.stopDatabase,
			}
			if testkit.IsLong() {
				faults["freeze an instance"] = h.freezeInstance
			}

			for range testkit.Repeats(1, 2) {
				names := slices.Sorted(maps.Keys(faults))
				h.random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
				for _, name := range names {
					t.Log(time.Now().Format(time.TimeOnly), name)
					h.write()
					faults[name]()
					h.wantNoGoodEventBlamed()
				}
			}
			t.Log(time.Now().Format(time.TimeOnly), "finish")
			h.finish()
		})
	}
}

func newHistory(t *testing.T, seed uint64) *history {
	t.Helper()
	h := &history{random: rand.New(rand.NewPCG(seed, 0)), pg: testkit.Postgres(t), switches: t.TempDir(), flags: []string{"--timeout", "1s"}}
	h.system = newSystemIn(t, h.pg.URL("postgres"))
	h.inboxURL = testkit.PgBouncer(t, h.url, "server_login_retry = 1")
	if seed%2 == 0 {
		h.flags = append(h.flags, "--partitions", "4")
	}

	routes := fmt.Sprintf(`
		location / {
			if (-f %[1]s/deploying) { return 404; }
			if (-f %[1]s/limited) { rewrite ^ /limited last; }
			proxy_pass http://%[2]s;
		}
		location /limited { limit_req zone=all burst=2 nodelay; limit_req_status 429; proxy_pass http://%[2]s; }`, h.switches, h.app.address)
	h.to = "http://" + testkit.Nginx(t, "limit_req_zone $binary_remote_addr zone=all:1m rate=50r/s;", routes) + "/events"

	h.supervised.Store(true)
	t.Cleanup(func() {
		h.supervised.Store(false)
		h.restarts.Wait()
	})
	h.app.behave(http.StatusNoContent, h.answer)
	h.instances = [2]*testkit.Process{h.start(h.flags...), h.start(h.flags...)}
	h.publish("first")
	h.awaitAll()
	return h
}

// answer lets the bad events misbehave. Now and then, the answer for a good one is lost.
func (h *history) answer(e event, r *http.Request) int {
	if h.healed.Load() || !slices.Contains(badEvents, e) {
		if e.step%17 == 0 && e.aggregate == "good3" && h.app.requestsFor(e) == 1 {
			return applyAndBreak
		}
		return http.StatusNoContent
	}

	switch e.aggregate {
	case "fails":
		return http.StatusInternalServerError
	case "refused":
		return http.StatusServiceUnavailable
	case "hangs":
		<-r.Context().Done()
	case "crashes":
		h.app.crash()
		h.restarts.Go(func() {
			<-time.After(200 * time.Millisecond)
			if h.supervised.Load() {
				h.app.start()
			}
		})
	}
	return 0
}

// write publishes events of good and of bad aggregates, in a random order.
func (h *history) write() {
	aggregates := numbered("good", 20)
	for _, e := range badEvents {
		aggregates = append(aggregates, e.aggregate)
	}
	var drawn []string
	for range 150 {
		drawn = append(drawn, aggregates[h.random.IntN(len(aggregates))])
	}
	h.publish(drawn...)
}

// active returns the index of an instance that works.
func (h *history) active() (index int) {
	index = h.random.IntN(2)
	h.until("an instance is active", func() bool {
		index = 1 - index
		return h.stateOf(h.instances[index]).Active
	})
	return index
}

// untilWaiting writes more events, and waits until an instance says that they wait for the application.
func (h *history) untilWaiting() {
	h.write()
	h.until("events wait", func() bool { return h.stateOf(h.instances[0]).Waits.Cause+h.stateOf(h.instances[1]).Waits.Cause != "" })
}

// untilEffects waits until some more events have taken effect.
func (h *history) untilEffects() {
	before := h.app.effectCount()
	h.write()
	h.until("events take effect", func() bool { return h.app.effectCount() >= before+50 })
}

func (h *history) killInstance() {
	i := h.active()
	h.write()
	h.instances[i].Kill(h.t)
	h.instances[i] = h.start(h.flags...)
	h.untilEffects()
}

func (h *history) stopInstance() {
	i := h.active()
	h.write()
	h.instances[i].Signal(h.t, syscall.SIGTERM)
	if code := h.instances[i].Wait(h.t, patience); code != 0 {
		h.t.Fatalf("a stopped instance has ended with %d", code)
	}
	h.instances[i] = h.start(h.flags...)
}

func (h *history) freezeInstance() {
	i := h.active()
	h.write()
	h.instances[i].Signal(h.t, syscall.SIGSTOP)
	h.until("the other one is active", func() bool { return h.stateOf(h.instances[1-i]).Active })
	h.untilEffects()
	h.instances[i].Signal(h.t, syscall.SIGCONT)
}

func (h *history) killApplication() {
	h.supervised.Store(false)
	h.restarts.Wait()
	h.app.crash()
	h.untilWaiting()
	h.supervised.Store(true)
	h.app.start()
	h.untilEffects()
}

// switchOn changes what nginx does, until the returned function is called.
func (h *history) switchOn(name string) (off func()) {
	path := filepath.Join(h.switches, name)
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		h.t.Fatal(err)
	}
	return func() { os.Remove(path) }
}

func (h *history) deploy() {
	off := h.switchOn("deploying")
	h.untilWaiting()
	off()
	h.untilEffects()
}

func (h *history) limitRate() {
	defer h.switchOn("limited")()
	h.untilEffects()
}

// stopDatabase stops the database of both sides. The application answers 500 meanwhile, as many do.
func (h *history) stopDatabase() {
	h.app.behave(http.StatusServiceUnavailable, always(http.StatusInternalServerError))
	h.write()
	h.pg.Stop(h.t, pgcluster.Immediate)
	h.until("no instance is active", func() bool { return !h.stateOf(h.instances[0]).Active && !h.stateOf(h.instances[1]).Active })
	h.pg.Start(h.t)
	h.untilWaiting()
	h.app.behave(http.StatusNoContent, h.answer)
	h.untilEffects()
}

// blameless selects the good events and the refused one. Only a fault that ends their request, such as another's crash, costs them an attempt.
const blameless = `subject ~ '\.(good|refused)'`

// wantNoGoodEventBlamed allows two attempts, because an outage can begin and end between a request and its probes.
func (h *history) wantNoGoodEventBlamed() {
	const query = `SELECT concat_ws(' ', msg_id, attempts, error) FROM tidegate_inbox.parked
		WHERE ` + blameless + ` AND (attempts > 2 OR retry_at IS NULL)`
	if blamed := testkit.Column[string](h.t, h.url, query); len(blamed) > 0 {
		h.t.Fatalf("good events have used up attempts: %s", strings.Join(blamed, "\n"))
	}
}

// finish checks that only the bad events and those behind them are left, and that a retry delivers these too.
func (h *history) finish() {
	for _, e := range badEvents {
		h.publish(e.aggregate, e.aggregate, e.aggregate)
	}
	h.awaitAll(badEvents...)
	h.wantNoGoodEventBlamed()
	h.untilCount(len(badEvents)-1, failedRows+" AND NOT "+blameless)

	h.healed.Store(true)
	h.app.start()
	h.until("nothing is parked", func() bool {
		testkit.Exec(h.t, h.url, "UPDATE tidegate_inbox.parked SET retry_at = now() WHERE retry_at > now()")
		return h.count(parkedRows) == 0
	})
	h.awaitAll()
}
