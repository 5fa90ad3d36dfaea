package deliver

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// flaw is what an event does to the simulated application, each time. It is the event's subject.
type flaw string

const (
	good        flaw = ""
	getsError   flaw = "500"
	getsBusy    flaw = "503"
	getsBlocked flaw = "403"
	panics      flaw = "panics"
	hangs       flaw = "hangs"
	kills       flaw = "kills"
)

// trouble is a kind of outage.
type trouble string

const (
	stopped      trouble = "stopped"
	frozen       trouble = "frozen"
	databaseDown trouble = "database down" // 500 for events
	noRoute      trouble = "no route"      // a proxy's 404 for everything
	maintenance  trouble = "maintenance"   // 503 for everything
	wrongToken   trouble = "wrong token"   // 401, except at a health path
	shedding     trouble = "shedding"      // 503 for events only
)

// appSpec describes an application, and what stands in front of it.
type appSpec struct {
	Threads int
	// Queue is how many requests wait for a thread before others get 503. 0 is no limit.
	Queue   int
	Latency time.Duration
	// HangsFor is how long a hanging event keeps its thread, and RestartsIn how long the application is stopped after it was killed.
	HangsFor, RestartsIn time.Duration

	// Limit is the requests in a second, probes included. They are counted in each LimitWindow, or else by a bucket of Burst tokens.
	Limit       float64
	Burst       int
	LimitWindow time.Duration
	LimitStatus int
	// AnnouncesWindow sets Retry-After to the end of the LimitWindow.
	AnnouncesWindow bool

	// Probe is the status for a GET. Only 204 comes from a check of the database, and stays 503 for ProbeLag after an outage.
	Probe            int
	ProbeLag         time.Duration
	ProbeNeedsThread bool
	HealthPath       bool
	// Proxy is the status for a broken connection. 0 is no proxy.
	Proxy int
}

// outage is a time of trouble.
type outage struct {
	trouble      trouble
	began, ended time.Time
	// firstFailure is when it first made an event fail, and probed means that a probe has shown it.
	firstFailure time.Time
	probed       bool
	over         chan struct{}
}

// process is one life of the application.
type process struct {
	threads chan struct{}
	queued  int
	dead    chan struct{}
	diedIn  *outage
}

// answer is a reply with its true cause, which is nil unless that is an outage.
type answer struct {
	reply
	cause *outage
}

// simApp is an application on the clock of testing/synctest. It completes requests whose sender has stopped waiting.
type simApp struct {
	appSpec
	timeout time.Duration
	work    sync.WaitGroup

	mu          sync.Mutex
	random      *rand.Rand
	process     *process
	outages     []*outage
	recoveredAt time.Time
	bucket      *rate.Limiter
	usedWindows map[time.Time]float64
	posts       int
	// usualProbes counts the probes that have got the usual answer, each after a further acceptance. One is enough if that is 2xx.
	usualProbes        int
	acceptedSinceProbe bool
	// causes holds the cause of each event's last failure.
	causes map[string]*outage
}

func newSimApp(spec appSpec, timeout time.Duration, seed uint64) *simApp {
	a := &simApp{
		appSpec: spec, timeout: timeout, random: rand.New(rand.NewPCG(seed, 1)),
		bucket: rate.NewLimiter(rate.Limit(spec.Limit), spec.Burst), usedWindows: map[time.Time]float64{}, causes: map[string]*outage{},
	}
	a.process = a.newProcess()
	return a
}

func (a *simApp) newProcess() *process {
	return &process{threads: make(chan struct{}, a.Threads), dead: make(chan struct{})}
}

// suffer begins an outage. The caller holds a.mu.
func (a *simApp) suffer(what trouble, length time.Duration) {
	o := &outage{trouble: what, began: time.Now(), ended: time.Now().Add(length), over: make(chan struct{})}
	a.outages = append(a.outages, o)
	if what == stopped {
		a.process.diedIn = o
		close(a.process.dead)
		a.process = a.newProcess()
	}

	a.work.Go(func() {
		<-time.After(length)
		a.mu.Lock()
		defer a.mu.Unlock()
		a.outages = slices.DeleteFunc(a.outages, func(other *outage) bool { return other == o })
		a.recoveredAt = time.Now()
		close(o.over)
	})
}

func (a *simApp) suffers(what trouble) *outage {
	for _, o := range a.outages {
		if o.trouble == what {
			return o
		}
	}
	return nil
}

// probeShows reports whether the answer to a probe differs during an outage.
func (a *simApp) probeShows(o *outage) bool {
	switch o.trouble {
	case databaseDown:
		return a.Probe == http.StatusNoContent
	case wrongToken:
		return !a.HealthPath && a.usualProbes >= 2
	case noRoute:
		return a.usualProbes >= 2
	}
	return o.trouble != shedding
}

func (a *simApp) post(ctx context.Context, e *receiver.Event) reply {
	got := a.request(ctx, e, a.timeout)
	stagger(e.ID)

	a.mu.Lock()
	defer a.mu.Unlock()
	a.posts++
	a.acceptedSinceProbe = a.acceptedSinceProbe || got.kind == accepted
	a.causes[e.ID] = got.cause
	if got.cause != nil && got.cause.firstFailure.IsZero() {
		got.cause.firstFailure = time.Now()
	}
	trace("POST", e.ID, e.Subject, got.reason)
	return got.reply
}

func (a *simApp) probe(ctx context.Context) reply {
	got := a.request(ctx, nil, probeTimeout)

	a.mu.Lock()
	defer a.mu.Unlock()
	if got.cause != nil {
		got.cause.probed = true
	}
	switch {
	case got.kind == accepted:
		a.usualProbes += 2
	case got.cause == nil && got.alive() && (a.usualProbes == 0 || a.acceptedSinceProbe):
		a.usualProbes++
	}
	a.acceptedSinceProbe = false
	trace("GET", got.reason)
	return got.reply
}

// request posts e, or probes if that is nil.
func (a *simApp) request(ctx context.Context, e *receiver.Event, timeout time.Duration) answer {
	answered := make(chan answer, 1)
	a.work.Go(func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		answered <- a.serve(e)
	})

	select {
	case got := <-answered:
		return got
	case <-ctx.Done():
	case <-time.After(timeout):
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	return answer{reply{kind: broken, late: true, reason: "late"}, a.suffers(frozen)}
}

func status(code int, mediaType string, cause *outage) answer {
	r := replyTo(code, "", time.Time{})
	r.mediaType, r.reason = mediaType, http.StatusText(code)
	return answer{r, cause}
}

func (a *simApp) noAnswer(k kind, cause *outage) answer {
	if a.Proxy != 0 {
		return status(a.Proxy, "text/plain", cause)
	}
	return answer{reply{kind: k, reason: "no connection"}, cause}
}

// unlocked lets other requests go on during a wait.
func (a *simApp) unlocked(wait func()) {
	a.mu.Unlock()
	defer a.mu.Lock()
	wait()
}

// spend lets about d pass, unless dead is closed first.
func (a *simApp) spend(d time.Duration, dead <-chan struct{}) {
	d = time.Duration(float64(d) * (0.8 + 0.4*a.random.Float64()))
	a.unlocked(func() {
		select {
		case <-time.After(d):
		case <-dead:
		}
	})
}

// serve is the network and the proxy.
func (a *simApp) serve(e *receiver.Event) answer {
	a.spend(time.Millisecond, nil)

	if o := a.suffers(noRoute); o != nil {
		return status(http.StatusNotFound, "text/plain", o)
	}
	if o := a.suffers(maintenance); o != nil {
		return status(http.StatusServiceUnavailable, "text/plain", o)
	}
	if o := a.suffers(stopped); o != nil {
		return a.noAnswer(unsent, o)
	}
	if allowed, retryAfter := a.withinLimit(); !allowed {
		got := status(a.LimitStatus, "text/plain", nil)
		got.retryAfter = retryAfter
		return got
	}

	p := a.process
	got := a.handle(p, e)
	if p.diedIn != nil {
		return a.noAnswer(broken, p.diedIn)
	}
	return got
}

func (a *simApp) withinLimit() (allowed bool, retryAfter time.Duration) {
	if a.LimitWindow == 0 {
		return a.Limit == 0 || a.bucket.Allow(), 0
	}

	began := time.Now().Truncate(a.LimitWindow)
	if a.AnnouncesWindow {
		retryAfter = time.Duration(math.Ceil(time.Until(began.Add(a.LimitWindow)).Seconds())) * time.Second
	}
	a.usedWindows[began]++
	return a.usedWindows[began] <= a.Limit*a.LimitWindow.Seconds(), retryAfter
}

// handle is the application's server. Its answer means nothing if p has died.
func (a *simApp) handle(p *process, e *receiver.Event) answer {
	a.thaw()
	if e != nil || a.ProbeNeedsThread {
		if a.Queue > 0 && p.queued >= a.Threads+a.Queue {
			return status(http.StatusServiceUnavailable, "text/html", nil)
		}
		p.queued++
		a.unlocked(func() { p.threads <- struct{}{} })
		defer func() {
			p.queued--
			<-p.threads
		}()
	}

	defer a.thaw()
	if o := a.suffers(wrongToken); o != nil && (e != nil || !a.HealthPath) {
		return status(http.StatusUnauthorized, "text/html", o)
	}
	if e == nil {
		return a.checkHealth()
	}
	return a.apply(p, flaw(e.Subject))
}

func (a *simApp) thaw() {
	for o := a.suffers(frozen); o != nil; o = a.suffers(frozen) {
		a.unlocked(func() { <-o.over })
	}
}

func (a *simApp) checkHealth() answer {
	o := a.suffers(databaseDown)
	isRed := o != nil || time.Since(a.recoveredAt) < a.ProbeLag
	if isRed && a.Probe == http.StatusNoContent {
		return status(http.StatusServiceUnavailable, "text/html", o)
	}
	return status(a.Probe, "text/html", nil)
}

// apply is the application's handler.
func (a *simApp) apply(p *process, f flaw) answer {
	if o := a.suffers(shedding); o != nil {
		return status(http.StatusServiceUnavailable, "text/html", o)
	}
	if f == getsBlocked {
		return status(http.StatusForbidden, "text/html", nil)
	}

	a.spend(a.Latency, p.dead)
	if o := a.suffers(databaseDown); o != nil {
		return status(http.StatusInternalServerError, "text/html", o)
	}

	switch {
	case f == good:
		return status(http.StatusNoContent, "", nil)
	case f == getsError:
		return status(http.StatusInternalServerError, "text/html", nil)
	case f == getsBusy:
		return status(http.StatusServiceUnavailable, "text/html", nil)
	case f == hangs:
		a.spend(a.HangsFor, p.dead)
	case f == kills && p.diedIn == nil:
		a.suffer(stopped, a.RestartsIn)
	}
	return a.noAnswer(broken, nil)
}

func trace(what ...any) {
	if *tracing {
		fmt.Println(time.Now().UTC().Format("15:04:05.000"), what)
	}
}

// stagger orders events that wake at the same instant, so that a seed gives nearly the same history each time.
func stagger(id string) {
	number, _ := strconv.Atoi(id)
	<-time.After(time.Duration(number))
}
