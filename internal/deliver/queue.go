package deliver

import (
	"cmp"
	"slices"
	"time"
)

// queue holds the waiting requests of one kind, in two orders.
type queue struct {
	// byAge begins with the event that has waited longest. byPromise ends with the one that is most likely to be accepted.
	byAge, byPromise []*request
	// added counts the requests that have entered, started those that have got a place, and running those that still have it.
	added, started, running int
	// extraPlaces is how many requests may run beside the first, if the queue is one of failing events.
	extraPlaces int

	// used is how much time of the window the queue has had. lastCost is what its last request has added to that.
	used, lastCost time.Duration
}

// compareAge puts first the event whose last failure is oldest. Fresh events have none, and stay in the order of their arrival.
func compareAge(a, b *request) int {
	return cmp.Or(a.earlier.last.Compare(b.earlier.last), a.number-b.number)
}

// comparePromise puts last the events that have failed least often, and among those the newest.
func comparePromise(a, b *request) int {
	return cmp.Or(
		b.earlier.own-a.earlier.own,
		b.earlier.breaksWhileUp-a.earlier.breaksWhileUp,
		b.earlier.count-a.earlier.count,
		compareAge(a, b),
	)
}

func (q *queue) waiting() int            { return len(q.byAge) }
func (q *queue) oldest() *request        { return q.byAge[0] }
func (q *queue) mostPromising() *request { return q.byPromise[len(q.byPromise)-1] }

// next alternates between the two orders. So no event starves, and a good one need not wait for a long row of bad ones.
func (q *queue) next() *request {
	if q.started%2 == 0 {
		return q.oldest()
	}
	return q.mostPromising()
}

func (q *queue) add(r *request) {
	q.added++
	r.number = q.added
	q.byAge = insertSorted(q.byAge, r, compareAge)
	q.byPromise = insertSorted(q.byPromise, r, comparePromise)
}

// remove does nothing if r does not wait.
func (q *queue) remove(r *request) {
	q.byAge = deleteSorted(q.byAge, r, compareAge)
	q.byPromise = deleteSorted(q.byPromise, r, comparePromise)
}

func insertSorted(list []*request, r *request, compare func(a, b *request) int) []*request {
	at, _ := slices.BinarySearchFunc(list, r, compare)
	return slices.Insert(list, at, r)
}

func deleteSorted(list []*request, r *request, compare func(a, b *request) int) []*request {
	if len(list) > 0 && list[0] == r { // the usual case, which need not move the others
		list[0] = nil
		return list[1:]
	}
	if at, found := slices.BinarySearchFunc(list, r, compare); found {
		return slices.Delete(list, at, at+1)
	}
	return list
}
