package deliver

import "time"

// window is how many requests may be under way: the second control of rule 3.
type window struct {
	size, workers float64
	timeout       time.Duration
	// load is the part of the timeout that the last accepted request has taken.
	load     float64
	halvedAt time.Time
}

func newWindow(workers int, timeout time.Duration) window {
	return window{size: float64(workers), workers: float64(workers), timeout: timeout}
}

// grow widens the window after an acceptance. Near the timeout, one more request may be too many, so it then grows slowly.
// With a timeout of 10 s and a size of 4, a request of up to 2.5 s adds 1, one of 4 s adds 0.25, and one of 8 s adds 0.01.
func (w *window) grow(took time.Duration) {
	w.load = min(float64(took)/float64(w.timeout), 1)

	// If every request of the window adds headroom, an application with one thread needs half of the timeout for all of them.
	headroom := min(0.5/w.load-1, 1)
	slowGrowth := (1 - w.load) * (1 - w.load) / w.size
	w.size = min(w.size+max(headroom, slowGrowth), w.workers)
}

func (w *window) isNarrowed() bool { return w.size < w.workers }

// nearTimeout reports whether even good events take so long that a late one has probably waited in the application's queue.
func (w *window) nearTimeout() bool { return w.load > 0.5 }

// halve narrows the window after a late request. Requests that were under way together count once.
func (w *window) halve(began, now time.Time) {
	if began.Before(w.halvedAt) {
		return
	}
	w.halvedAt = now
	w.size = max(w.size/2, 1)
}

// reopen widens the window after a request was late although it ran alone, which shows that the window was not the cause.
// It allows as many requests as an application with one thread would answer in half of the timeout.
func (w *window) reopen() {
	safe := min(0.5/w.load, w.workers) // +Inf before the first acceptance
	w.size = max(w.size, safe)
}
