// Package alert brings what a process has found to a person, in three ways: it posts to a chat, pings a URL, and serves /alertz.
//
// It judges nothing, and stores nothing. Its caller passes the findings of each check to Observe. timing.go decides when they are
// worth a message, text.go writes that, and send.go sends it.
package alert

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"
)

// Level says how urgent a finding is.
type Level string

// The levels. A finding is Critical if the rules for Prometheus page for it.
const (
	Warning  Level = "warn"
	Critical Level = "critical"
)

// Finding is one thing that is wrong. Its texts may have names from a database, but no error, payload or URL.
type Finding struct {
	// Key stays the same while only the numbers of a finding change. A new key is worth a new message.
	Key   string `json:"-"`
	Level Level  `json:"level"`
	Title string `json:"title"`
	// Next says what to run or to do.
	Next string `json:"next,omitempty"`
	// Since is zero if only the checks show when it began.
	Since time.Time `json:"since,omitzero"`
	// AtOnce means that it will not pass by itself, or has lasted long already.
	AtOnce bool `json:"at_once,omitempty"`
}

// Options says where alerts go. Both URLs are optional, and are secrets.
type Options struct {
	NotifyURL, PingURL string
	// About names what is watched, as in "source app". Details is a command that says more.
	About, Details string
	Log            *slog.Logger
	// Transport is nil, except in tests.
	Transport http.RoundTripper
}

const (
	pingEvery = time.Minute
	// maxQueued is how many messages wait for a chat that is down. The oldest give way.
	maxQueued = 10
)

// Alerter is safe for concurrent use.
type Alerter struct {
	options Options
	client  *http.Client
	posts   chan string
	pings   chan struct{}

	mu       sync.Mutex
	timing   timing
	findings []Finding
	// lastCritical is the first finding of the last check that had a critical one.
	lastCritical Finding
	// wasWell means that some check has found nothing critical. Until then, a process in a restart loop must not look healthy.
	wasWell  bool
	pingedAt time.Time
	// pingPaused means that the log has said so.
	pingPaused bool
}

// New returns an Alerter, which sends nothing until Run is called.
func New(o Options) *Alerter {
	return &Alerter{options: o, client: newClient(o.Transport), posts: make(chan string, maxQueued), pings: make(chan struct{}, 1)}
}

// Run sends messages and pings until ctx ends.
func (a *Alerter) Run(ctx context.Context) {
	var senders sync.WaitGroup
	senders.Go(func() { a.sendPosts(ctx) })
	senders.Go(func() { a.sendPings(ctx) })
	senders.Wait()
}

// Observe takes the findings of one check, the most important first. It never waits for a request.
func (a *Alerter) Observe(findings []Finding) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()

	a.findings = slices.Clone(findings)
	slices.SortStableFunc(a.findings, func(x, y Finding) int { return cmp.Compare(x.Level, y.Level) }) // critical is before warn
	a.wasWell = a.wasWell || !hasCritical(findings)
	if hasCritical(findings) {
		a.lastCritical = a.findings[0]
	}

	if m := a.timing.observe(a.findings, now); m != nil && a.options.NotifyURL != "" {
		a.enqueue(a.text(m))
	}

	if a.options.PingURL != "" {
		a.ping(now)
	}
}

// ping asks for a ping if one is due.
// The caller holds the lock.
func (a *Alerter) ping(now time.Time) {
	paused := !a.isWell()
	switch {
	case paused && !a.pingPaused:
		a.options.Log.Warn("the ping pauses while something is critical", "hint", "/alertz lists the findings")
	case !paused && a.pingPaused:
		a.options.Log.Info("the ping resumes")
	}
	a.pingPaused = paused

	// The second of slack keeps a check that is a moment early from putting the ping off to the next one.
	if !paused && now.Sub(a.pingedAt) > pingEvery-time.Second {
		a.pingedAt = now
		select {
		case a.pings <- struct{}{}:
		default: // The last one is still waiting.
		}
	}
}

func (a *Alerter) isWell() bool { return a.wasWell && !a.timing.critical.isFiring() }

// enqueue queues a message, and drops the oldest if the queue is full. The caller holds the lock, so no other goroutine can fill the queue, and
// the send never blocks.
func (a *Alerter) enqueue(text string) {
	if len(a.posts) == maxQueued {
		select {
		case <-a.posts:
		default: // The sender has been faster.
		}
	}
	a.posts <- text
}

// PostLast posts a finding because of which the process ends, unless it was posted already. It waits for the chat, for a short time.
func (a *Alerter) PostLast(ctx context.Context, f Finding) {
	a.mu.Lock()
	known := a.timing.wasPosted(f)
	a.mu.Unlock()
	if known || a.options.NotifyURL == "" {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, 2*requestTimeout)
	defer cancel()
	a.postUntilAccepted(ctx, a.text(&message{since: time.Now(), findings: []Finding{f}}))
}

// Test posts one message that is no alert. Its error has no part of the URL.
func (a *Alerter) Test(ctx context.Context) error {
	return a.post(ctx, "TEST: alerts for tidegate "+plainName(a.options.About)+" will arrive here.")
}

// Routes returns a handler that answers /alertz, and leaves all other paths to next.
func (a *Alerter) Routes(next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", next)
	mux.HandleFunc("GET /alertz", a.serve)
	return mux
}

// State is the answer of /alertz.
type State struct {
	OK bool `json:"ok"`
	// Judged is false before the first check with a result.
	Judged bool `json:"judged"`
	// Findings are those of the last check, also if they are too new for an alert. Unless OK is set, the first one says why.
	Findings []Finding `json:"findings"`
}

// State returns what /alertz answers.
func (a *Alerter) State() State {
	a.mu.Lock()
	defer a.mu.Unlock()

	s := State{OK: a.isWell(), Judged: !a.timing.observedAt.IsZero(), Findings: []Finding{}}
	switch {
	case !s.Judged:
		s.Findings = append(s.Findings, Finding{Level: Warning, Title: "No check has had a result yet", Next: a.options.Details})
	case !s.OK && !hasCritical(a.findings):
		returning := a.lastCritical
		returning.Title = "This comes and goes: " + returning.Title
		s.Findings = append(s.Findings, returning)
	}
	s.Findings = append(s.Findings, a.findings...)
	return s
}

func (a *Alerter) serve(w http.ResponseWriter, _ *http.Request) {
	state := a.State()
	w.Header().Set("Content-Type", "application/json")
	if !state.OK {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	_ = json.NewEncoder(w).Encode(state) // An error means that the client has disconnected.
}
