package deliver

import (
	"maps"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	// limitLasts is how long the acceptance of a refused event shows a limit.
	limitLasts = 15 * time.Second
	// maxPassedOver is how often an event can be passed over by chance under a limit.
	maxPassedOver = 20
	// forgetAfter is longer than any pause between two attempts. An event that was not sent for so long is probably discarded.
	forgetAfter = 2 * time.Hour
)

// history holds what earlier requests have shown. A restart forgets it, which only costs some requests.
type history struct {
	// events holds the failures of each unfinished event, by its id.
	events map[string]failures
	// acceptedBegan is when the latest accepted request began, and acceptedAt when the last acceptance arrived.
	acceptedBegan, acceptedAt time.Time
	// transientAt holds for each status when an event that had got it was last accepted. Such a status comes from a limit or an outage.
	transientAt map[int]time.Time
	// blamedAt holds for each status when it was last found to be the fault of an event.
	blamedAt map[int]time.Time
	// limitedAt is when a refused event was last accepted.
	limitedAt time.Time
	tidiedAt  time.Time
}

// failures holds the failed requests of one event. It is zero for a fresh event.
type failures struct {
	queue queueName
	// last is when the last one ended. refusedWith is its status if it was a refusal.
	last        time.Time
	refusedWith int
	// count counts those since the history last began anew (see blameRejection), and own all that were probably the event's fault.
	count, own int
	// breaksWhileUp counts its broken requests that no outage explains.
	breaksWhileUp int
	// provenBreaks counts the requests that it has broken while the application was up and not overloaded.
	provenBreaks int
	// needsIsolation means that its last request broke beside another suspect.
	needsIsolation bool
	// repeats holds the failures about which no probe has decided, by their status.
	repeats map[int]repeats
}

// repeats holds the failures of an event that have one status.
type repeats struct {
	count int
	// first is the time of the first one, and comparedAt that of the last one from which a conclusion was drawn.
	first, comparedAt time.Time
	// passedOver counts how often another event was sent and accepted between two of them.
	passedOver int
	// own means that they are the event's fault.
	own bool
}

func newHistory() history {
	return history{events: map[string]failures{}, transientAt: map[int]time.Time{}, blamedAt: map[int]time.Time{}}
}

// accept records an accepted request, and forgets its event.
func (h *history) accept(r *request) {
	h.acceptedBegan = retry.Later(h.acceptedBegan, r.began)
	h.acceptedAt = r.ended
	delete(h.events, r.id)
}

// markTransient records that an event has reached the application's handler. So the other answers that it has got were not about this event.
// It deletes them from r.earlier.repeats. That map is shared with the event's record in h.events, and with the copy that fail stores.
func (h *history) markTransient(r *request) {
	for status := range r.earlier.repeats {
		if status != r.status {
			h.transientAt[status] = r.ended
			delete(r.earlier.repeats, status)
		}
	}
	if r.earlier.refusedWith != 0 && r.earlier.refusedWith != r.status {
		h.limitedAt = r.ended
	}
}

// limited reports whether the application seems to have a rate limit.
func (h *history) limited(now time.Time) bool { return now.Sub(h.limitedAt) < limitLasts }

// hitsGoodEvents reports whether an event that had got this status was accepted after t, or just before.
func (h *history) hitsGoodEvents(status int, t time.Time) bool {
	return t.Sub(h.transientAt[status]) < limitLasts
}

// hitsOnlyBadEvents reports whether this status was the fault of an event just now, and not that of a limit.
func (h *history) hitsOnlyBadEvents(status int, now time.Time) bool {
	return now.Sub(h.blamedAt[status]) < maxWaitInMemory && !h.hitsGoodEvents(status, now)
}

// acceptedSince reports whether a request was accepted that began at t or later.
func (h *history) acceptedSince(t time.Time) bool {
	return !h.acceptedBegan.IsZero() && !h.acceptedBegan.Before(t)
}

// addRepeat adds a failure to f, and compares the event with the others. If none was accepted meanwhile, the last conclusion stays.
// It returns the updated entry for status, which is 0 for a request without an answer.
func (h *history) addRepeat(f *failures, status int, at time.Time) repeats {
	same := f.repeats[status]
	switch {
	case same.count == 0:
		same.first, same.comparedAt = at, at
	case h.acceptedSince(same.comparedAt):
		same.passedOver++
		same.own = !h.hitsGoodEvents(status, same.comparedAt) || same.passedOver > maxPassedOver
		same.comparedAt = at
		if same.own {
			h.blamedAt[status] = at
		}
	}
	same.count++

	if f.repeats == nil {
		f.repeats = map[int]repeats{}
	}
	f.repeats[status] = same
	return same
}

// store keeps the failures of an event.
func (h *history) store(id string, f failures) {
	h.events[id] = f

	if f.last.Sub(h.tidiedAt) > time.Minute {
		h.tidiedAt = f.last
		maps.DeleteFunc(h.events, func(_ string, old failures) bool { return f.last.Sub(old.last) > forgetAfter })
	}
}
