package poller

// outcome describes how a batch went, after its transaction was committed. It decides whether the next batch follows at once: see
// pollAgainAtOnce.
type outcome struct {
	// read is the number of rows that the batch had, and finished the number of those that it has marked or deleted.
	read, finished int
	// moreRows is set if the locked partitions may have rows that were not read.
	moreRows bool
	// morePartitions is set if the batch has locked as many partitions as it may, so that others may have rows too.
	morePartitions bool
	// outrun is set if the search had found partitions with rows, but other workers have locked all of them before this batch could.
	outrun bool
	// released is set if a parked row was retried or discarded after the search that chose the batch's partitions. Rows that waited behind
	// it may be due now.
	released bool
	// These tell why sending ended early, if it did: see errStreamFull, errAtomicRefused and errTimeIsUp.
	streamFull, atomicRefused, timeIsUp bool
}

// pollAgainAtOnce reports whether the next batch follows without a pause. It does if it is likely to get further than this one.
func (o outcome) pollAgainAtOnce() bool {
	switch {
	case o.atomicRefused || o.timeIsUp:
		// The batch has stopped before its last row, but no obstacle remains. The next one can send the rest.
		return true
	case o.outrun:
		// The next search leaves out the partitions that other workers have locked, and may find others with rows.
		return true
	case o.released:
		// The search did not count the rows that were waiting behind the released one, so their partitions may have been passed over.
		return true
	case o.read == 0 && o.moreRows:
		// This is a paged read that has delivered no row: see readPaged. It has met only rows that wait behind parked ones, and the next read
		// goes further. Or a page that it wanted to skip has changed, and the next read fetches that page.
		return true
	case o.finished == 0 || o.streamFull:
		// The batch has finished no row, or the stream is full. Another batch at once would do no better.
		return false
	default:
		return o.moreRows || o.morePartitions
	}
}
