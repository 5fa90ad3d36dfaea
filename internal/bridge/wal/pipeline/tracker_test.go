package pipeline

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tidegate-cdc/tidegate/decoder"
)

func TestLSNIsConfirmableOnceAllEarlierRowsAreFinished(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var tr lsnTracker
		type milestone struct {
			lsn  decoder.LSN
			rows int // rows before it
			idle bool
		}
		type row struct {
			number   uint64
			finished bool
		}
		var rows []row
		var milestones []milestone
		lsn := decoder.LSN(100)
		steps := rapid.IntRange(1, 200).Draw(t, "steps")
		for range steps {
			switch rapid.IntRange(0, 4).Draw(t, "step") {
			case 0, 1:
				rows = append(rows, row{number: tr.addRow(time.Unix(int64(len(rows)+1), 0))})
			case 2:
				lsn += decoder.LSN(rapid.IntRange(1, 50).Draw(t, "bytes"))
				idle := rapid.Bool().Draw(t, "idle")
				milestones = append(milestones, milestone{lsn, len(rows), idle})
				end := lsn
				if idle {
					end = 0
				}
				tr.addMilestone(lsn, end)
			case 3:
				if len(rows) == 0 {
					continue
				}
				if r := &rows[rapid.IntRange(0, len(rows)-1).Draw(t, "stored")]; !r.finished {
					r.finished = true
					tr.finishRow(r.number)
				}
			case 4:
				tr.advance()
			}
		}
		tr.advance()

		prefix := 0
		for prefix < len(rows) && rows[prefix].finished {
			prefix++
		}
		var committedAt time.Time
		if prefix > 0 {
			committedAt = time.Unix(int64(prefix), 0)
		}
		unfinished := 0
		for _, r := range rows {
			if !r.finished {
				unfinished++
			}
		}
		var confirmable, ended decoder.LSN
		for _, m := range milestones {
			if m.rows <= prefix {
				confirmable = m.lsn
				if !m.idle {
					ended = m.lsn
				}
			}
		}
		if tr.confirmable != confirmable || tr.lastCommit != ended {
			t.Fatalf("confirmable %s, last commit %s; want %s and %s", tr.confirmable, tr.lastCommit, confirmable, ended)
		}
		if tr.rows != unfinished || !tr.committedAt.Equal(committedAt) {
			t.Fatalf("%d unfinished rows, the last finished one committed at %s; want %d and %s", tr.rows, tr.committedAt, unfinished, committedAt)
		}
	})
}

func TestEmptyTrackerUsesLittleMemory(t *testing.T) {
	var tr lsnTracker
	for range 100_000 {
		tr.finishRow(tr.addRow(time.Time{}))
		tr.addMilestone(1, 1)
		tr.advance()
	}
	if got := cap(tr.entries); got > 1024 {
		t.Fatalf("an empty tracker has room for %d entries", got)
	}
}

func TestARowStaysUnconfirmedInALongQueue(t *testing.T) {
	const inFlight = 100
	var tr lsnTracker
	var numbers []uint64
	for n := range decoder.LSN(1000) {
		numbers = append(numbers, tr.addRow(time.Time{}))
		tr.addMilestone(n+1, n+1)
		if n < inFlight {
			continue
		}
		tr.finishRow(numbers[n-inFlight])
		tr.advance()
		if want := n - inFlight + 1; tr.confirmable != want {
			t.Fatalf("confirmable %s, want %s", tr.confirmable, want)
		}
	}
}
