package ordered

// queueHeap orders queues by their first row, the oldest first. So the rows in flight are close to each other in the order of
// adding. If queues took turns, new rows of one aggregate would be sent while another is far behind. A checkpoint covers no row
// before every older one is stored, so MaxUncovered would soon leave no room to send anything.
type queueHeap struct {
	queues []readyQueue
	// rows counts the rows of all queues.
	rows int
	// bulk counts the queues whose first row is Bulk.
	bulk int
}

// readyQueue holds the rank of the queue's first row next to the pointer, so that comparisons need not read the queue.
type readyQueue struct {
	// ord is the row's rank, which differs from Row.ord for a Bulk row.
	ord uint64
	*aggregateQueue
}

// bulkRankOffset is by how many later rows a Bulk row may be passed.
const bulkRankOffset = 8192

// rank returns the number by which rows are sent, the lowest first.
func (r *Row) rank() uint64 {
	if r.Bulk {
		return r.ord + bulkRankOffset
	}
	return r.ord
}

// first returns the queue to send from, nil if there is none.
func (h *queueHeap) first() *aggregateQueue {
	if len(h.queues) == 0 {
		return nil
	}
	return h.queues[0].aggregateQueue
}

// push adds a queue that has rows. Its head must not change until remove. A caller that appends a row meanwhile must count it in h.rows.
func (h *queueHeap) push(q *aggregateQueue) {
	q.ready, q.index = true, len(h.queues)
	if q.head.Bulk {
		h.bulk++
	}
	h.queues = append(h.queues, readyQueue{q.head.rank(), q})
	h.rows += q.rows
	h.up(q.index)
}

// remove takes out q, which must be in h with the head that it had at push.
func (h *queueHeap) remove(q *aggregateQueue) {
	i, last := q.index, len(h.queues)-1
	if i != last {
		h.swap(i, last)
	}
	h.queues[last] = readyQueue{}
	h.queues = h.queues[:last]
	if i != last {
		h.down(i)
		h.up(i)
	}
	h.rows -= q.rows
	if q.head.Bulk {
		h.bulk--
	}
	q.ready, q.index = false, 0
}

func (h *queueHeap) less(i, j int) bool { return h.queues[i].ord < h.queues[j].ord }

func (h *queueHeap) swap(i, j int) {
	h.queues[i], h.queues[j] = h.queues[j], h.queues[i]
	h.queues[i].index, h.queues[j].index = i, j
}

func (h *queueHeap) up(i int) {
	for i > 0 {
		parent := (i - 1) / 2
		if !h.less(i, parent) {
			return
		}
		h.swap(i, parent)
		i = parent
	}
}

func (h *queueHeap) down(i int) {
	for {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(h.queues); child++ {
			if h.less(child, least) {
				least = child
			}
		}
		if least == i {
			return
		}
		h.swap(i, least)
		i = least
	}
}
