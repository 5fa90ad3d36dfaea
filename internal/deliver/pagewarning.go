package deliver

import (
	"log/slog"
	"sync"
	"time"
)

const (
	pageWarning      = "the application answered an event with a web page and 2xx; the event counts as done"
	pageWarningEvery = time.Minute
)

// PageWarning describes the 2xx answers that were web pages. Such an answer usually comes from a catch-all route, a login page or a
// crashed script, so its event may not have been applied. It is zero if there was none since the start.
type PageWarning struct {
	Warning string    `json:"warning"`
	Count   int64     `json:"count"`
	First   time.Time `json:"first"`
	Last    time.Time `json:"last"`
	// Page is the gist of the last page that was logged.
	Page string `json:"page"`
}

// pageWarner counts and logs those answers. It is safe for concurrent use.
type pageWarner struct {
	log  *slog.Logger
	hint string

	mu       sync.Mutex
	seen     PageWarning
	loggedAt time.Time
}

func newPageWarner() *pageWarner {
	return &pageWarner{
		log:  slog.New(slog.DiscardHandler),
		hint: "check that --to names the endpoint, and that it answers 500 after an exception",
	}
}

// add records the page with which an event was accepted.
func (w *pageWarner) add(id, page string, secrets []string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	now := time.Now()
	if w.seen.Count == 0 {
		w.seen = PageWarning{Warning: pageWarning, First: now}
	}
	w.seen.Count++
	w.seen.Last = now

	if now.Sub(w.loggedAt) >= pageWarningEvery {
		w.loggedAt = now
		w.seen.Page = excerpt(page, secrets)
		w.log.Warn(pageWarning, "event", id, "page", w.seen.Page, "count", w.seen.Count, "hint", w.hint)
	}
}

// PageWarning returns what is known about events that were accepted with a web page.
func (d *Delivery) PageWarning() PageWarning {
	w := d.app.pages
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.seen
}
