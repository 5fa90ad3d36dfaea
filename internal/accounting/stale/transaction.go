package stale

import (
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// transaction has inserted sampled rows.
type transaction struct {
	xid         uint32
	committedAt time.Time
	// commit and end are the LSNs at which its commit record begins and ends. end is 0 until the slot has sent the commit.
	commit decoder.LSN
	end    atomic.Uint64
}

// hasUpdated reports whether the transaction has written a version of a row that it has inserted. walEnd is where the WAL ended after
// the snapshot that saw the version.
//
// A statement after a savepoint writes with the id of a subtransaction. The slot does not send those ids, and SQL cannot tell whose they
// are. So such a version counts only in two cases, and otherwise a later sample decides:
//
//   - Nothing was written since the commit, so no later transaction can have committed.
//   - Its id is one of the next n, and the commit lists at least n subtransactions. So the id was assigned before the commit. Another
//     transaction can have it only if that began to write in between. It must then also have changed the row before this look.
func (t *transaction) hasUpdated(w outboxsql.Writer, walEnd decoder.LSN) bool {
	end := decoder.LSN(t.end.Load())
	switch {
	case w.Command == 0: // the insert has taken the first command
		return false
	case w.XID == t.xid:
		return true
	case walEnd == end:
		return true
	}
	return uint64(w.XID-t.xid) <= subtransactions(t.commit, end)
}

// Sizes in the WAL, in bytes. They are the same in every supported version of PostgreSQL.
const (
	// commitWithOne is the padded size of a commit record that lists one subtransaction. Without any, it has 48 bytes.
	commitWithOne = 56
	xidSize       = 4
	// mostSubtransactions is how many a commit is believed to list. A longer one may list changes of the catalog instead, such as a
	// temporary table.
	mostSubtransactions = 8

	pageSize, pageHeader = 8 << 10, 24
	// The first page of a segment has a longer header.
	smallestSegment, segmentHeader = 1 << 20, 16
)

// subtransactions returns how many subtransactions fill a commit record. Padding can hide one more. It returns 0 if the record
// is too long to tell.
func subtransactions(begin, end decoder.LSN) uint64 {
	crossed := func(size decoder.LSN) decoder.LSN { return (end-1)/size - begin/size }
	headers := crossed(pageSize)*pageHeader + crossed(smallestSegment)*segmentHeader
	if end < begin+headers+commitWithOne {
		return 0
	}
	if n := uint64(end-begin-headers-commitWithOne) / xidSize; n <= mostSubtransactions {
		return max(1, n)
	}
	return 0
}
