package deliver_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// event is the body of a message, such as "a 1". The steps of an aggregate count from 1.
type event struct {
	aggregate string
	step      int
}

func (e event) String() string { return fmt.Sprint(e.aggregate, " ", e.step) }

// behaviour answers a POST. It returns a status, or 0 to break the connection. With 2xx, and with applyAndBreak, the event takes effect.
type behaviour func(e event, r *http.Request) int

const applyAndBreak = 1

// application is an endpoint that skips repeats, as the manual asks. What it has applied survives its crashes.
type application struct {
	t       testing.TB
	address string

	mu     sync.Mutex
	server *http.Server // nil while it is down
	post   behaviour
	get    int
	// effects holds the steps of each aggregate in the order in which they took effect.
	effects  map[string][]int
	applied  map[string]bool
	requests map[event]int
	// first and last are the times of effects.
	first, last time.Time
}

func startApplication(t testing.TB) *application {
	t.Helper()
	a := &application{t: t, address: "127.0.0.1:0", get: http.StatusNoContent, effects: map[string][]int{}, applied: map[string]bool{}, requests: map[event]int{}}
	a.start()
	t.Cleanup(a.crash)
	return a
}

func (a *application) url() string { return "http://" + a.address + "/events" }

// start does nothing if the application runs.
func (a *application) start() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.server != nil {
		return
	}
	listener, err := net.Listen("tcp", a.address)
	if err != nil {
		a.t.Error(err)
		return
	}

	server := &http.Server{Handler: a, ReadHeaderTimeout: time.Minute}
	a.server = server
	if a.address == "127.0.0.1:0" {
		a.address = listener.Addr().String()
	}
	go func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			a.t.Error(err)
		}
	}()
}

// crash breaks all connections, and refuses new ones.
func (a *application) crash() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.server != nil {
		a.server.Close()
		a.server = nil
	}
}

// behave sets the answer to a GET, and those to POST. With nil, it accepts all events.
func (a *application) behave(get int, post behaviour) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.get, a.post = get, post
}

func (a *application) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var e event
	body, _ := io.ReadAll(r.Body)
	_, err := fmt.Sscan(string(body), &e.aggregate, &e.step)

	a.mu.Lock()
	status, post := a.get, a.post
	if err == nil {
		a.requests[e]++
		status = http.StatusNoContent
	}
	a.mu.Unlock()

	if err == nil && post != nil {
		status = post(e, r)
	}
	if err == nil && (status/100 == 2 || status == applyAndBreak) {
		a.apply(r.Header.Get("Nats-Msg-Id"), e)
	}
	if status <= applyAndBreak {
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(status)
}

func (a *application) apply(id string, e event) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.applied[id] {
		return
	}
	a.applied[id] = true
	a.effects[e.aggregate] = append(a.effects[e.aggregate], e.step)
	a.last = time.Now()
	if a.first.IsZero() {
		a.first = a.last
	}
}

func (a *application) effectCount() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.applied)
}

func (a *application) requestsFor(e event) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.requests[e]
}

func (a *application) requestCount() (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, requests := range a.requests {
		n += requests
	}
	return n
}

// await waits until as many events have taken effect as steps asks for, and checks that they are exactly those, in order.
func (a *application) await(t testing.TB, steps map[string]int) {
	t.Helper()
	total := 0
	for _, n := range steps {
		total += n
	}
	testkit.Drained(patience, func() int { return max(total-a.effectCount(), 0) })

	a.mu.Lock()
	defer a.mu.Unlock()
	checkEffects(t, a.effects, steps)
}

// checkEffects is the oracle: each aggregate has had its steps from 1 up to a number, once and in order.
func checkEffects(t testing.TB, effects map[string][]int, steps map[string]int) {
	t.Helper()
	aggregates := slices.Concat(slices.Collect(maps.Keys(effects)), slices.Collect(maps.Keys(steps)))
	slices.Sort(aggregates)
	for _, aggregate := range slices.Compact(aggregates) {
		var want []int
		for step := range steps[aggregate] {
			want = append(want, step+1)
		}
		if !slices.Equal(effects[aggregate], want) {
			t.Fatalf("aggregate %s has had the steps %v, want 1 to %d", aggregate, effects[aggregate], len(want))
		}
	}
}

func TestOracleNoticesWrongEffects(t *testing.T) {
	steps := map[string]int{"a": 2}
	checkEffects(t, map[string][]int{"a": {1, 2}}, steps)
	for _, wrong := range []map[string][]int{{}, {"a": {1}}, {"a": {2, 1}}, {"a": {1, 2, 2}}, {"a": {1, 2}, "b": {1}}} {
		testkit.CheckOracle(t, "has had the steps", func(t testing.TB) { checkEffects(t, wrong, steps) })
	}
}
