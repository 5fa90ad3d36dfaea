package poller

// outcome describes a batch whose transaction was committed.
type outcome struct {
	// read is the number of rows that the batch had, and finished the number of those that it has marked or deleted.
	read, finished int
	// moreRows is set if the locked partitions may have rows that were not read.
	moreRows bool
	// morePartitions is set if the batch has locked as many partitions as it may, so that others may have rows too.
	morePartitions bool
	// outrun is set if other workers have taken all partitions between the search and the batch.
	outrun bool
	// released is set if parked rows have stopped blocking their aggregates since the batch chose its partitions.
	released bool
	// These tell why sending ended early, if it did: see errStreamFull, errAtomicRefused and errTimeIsUp.
	streamFull, atomicRefused, timeIsUp bool
}

// pollAgainAtOnce reports whether the next batch follows without a pause. It does if it is likely to get further than this one.
func (o outcome) pollAgainAtOnce() bool {
	switch {
	case o.atomicRefused || o.timeIsUp:
		// The batch was cut short, and nothing keeps the next one from sending the rest.
		return true
	case o.outrun:
		// The next search leaves those partitions out, and may find others.
		return true
	case o.released:
		// The partitions were chosen without the rows that have waited until now.
		return true
	case o.read == 0 && o.moreRows:
		// The read has found only blocked rows, or a skipped page has changed. The next one reads further, or reads again from that page.
		return true
	case o.finished == 0 || o.streamFull:
		// There is nothing to do, or the next batch would meet the same obstacle.
		return false
	default:
		return o.moreRows || o.morePartitions
	}
}
