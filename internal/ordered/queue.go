package ordered

// aggregateQueue holds the rows of one aggregate. Its head is in flight, ready to be sent, due for a retry, or stopped.
type aggregateQueue struct {
	key        uint64
	head, tail *Row
	rows       int

	// ready is set while the queue is in the queueHeap, at index.
	ready bool
	index int

	// in is the list that holds the queue, or nil. prev and next are its neighbours there.
	in         *queueList
	prev, next *aggregateQueue
}

func (q *aggregateQueue) push(r *Row) {
	q.rows++
	if q.head == nil {
		q.head, q.tail = r, r
		return
	}
	q.tail.behind = r
	q.tail = r
}

// pop removes the first row and returns it. The queue must not be empty, nor be in the queueHeap, which has counted that row.
func (q *aggregateQueue) pop() *Row {
	r := q.head
	q.head = r.behind
	r.behind = nil
	q.rows--
	if q.head == nil {
		q.tail = nil
	}
	return r
}

// queueList is a linked list of queues, from which any can be removed.
type queueList struct{ first, last *aggregateQueue }

// pushBack appends q, which must be in no list.
func (l *queueList) pushBack(q *aggregateQueue) {
	q.in = l
	q.prev = l.last
	q.next = nil
	if l.last == nil {
		l.first = q
	} else {
		l.last.next = q
	}
	l.last = q
}

// remove takes out q, which must be in l. It clears q.next, so a loop has to read that first.
func (l *queueList) remove(q *aggregateQueue) {
	if q.prev == nil {
		l.first = q.next
	} else {
		q.prev.next = q.next
	}
	if q.next == nil {
		l.last = q.prev
	} else {
		q.next.prev = q.prev
	}
	q.in = nil
	q.prev = nil
	q.next = nil
}
