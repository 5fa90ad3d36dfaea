package ordered

// queueHeap orders queues by their first row, the oldest first. So the rows in flight are close to each other in the order of
// adding. If queues took turns, new rows of one aggregate would be sent while another is far behind. A checkpoint covers no row
// before every older one is stored, so MaxUncovered would soon leave no room to send anything.
type queueHeap struct {
	queues []readyQueue
	rows   int // in all of them
	bulk   int // queues whose first row is Bulk
}

// readyQueue holds the number of the queue's first row next to the pointer, so that comparisons touch no other memory.
type readyQueue struct {
	ord uint64
	*aggregateQueue
}

// bulkYields is by how many later rows a Bulk row may be passed.
const bulkYields = 8192

// rank returns the number by which rows are sent, the lowest first.
func (r *Row) rank() uint64 {
	if r.Bulk {
		return r.ord + bulkYields
	}
	return r.ord
}

// first returns the queue to send from, nil if there is none.
func (q *queueHeap) first() *aggregateQueue {
	if len(q.queues) == 0 {
		return nil
	}
	return q.queues[0].aggregateQueue
}

func (q *queueHeap) push(la *aggregateQueue) {
	la.ready, la.index = true, len(q.queues)
	if la.head.Bulk {
		q.bulk++
	}
	q.queues = append(q.queues, readyQueue{la.head.rank(), la})
	q.rows += la.rows
	q.up(la.index)
}

func (q *queueHeap) remove(la *aggregateQueue) {
	i, last := la.index, len(q.queues)-1
	if i != last {
		q.swap(i, last)
	}
	q.queues[last] = readyQueue{}
	q.queues = q.queues[:last]
	if i != last {
		q.down(i)
		q.up(i)
	}
	if q.rows -= la.rows; la.head.Bulk {
		q.bulk--
	}
	la.ready, la.index = false, 0
}

func (q *queueHeap) less(i, j int) bool { return q.queues[i].ord < q.queues[j].ord }

func (q *queueHeap) swap(i, j int) {
	q.queues[i], q.queues[j] = q.queues[j], q.queues[i]
	q.queues[i].index, q.queues[j].index = i, j
}

func (q *queueHeap) up(i int) {
	for i > 0 {
		parent := (i - 1) / 2
		if !q.less(i, parent) {
			return
		}
		q.swap(i, parent)
		i = parent
	}
}

func (q *queueHeap) down(i int) {
	for {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(q.queues); child++ {
			if q.less(child, least) {
				least = child
			}
		}
		if least == i {
			return
		}
		q.swap(i, least)
		i = least
	}
}
