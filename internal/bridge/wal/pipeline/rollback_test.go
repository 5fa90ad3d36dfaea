package pipeline

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
)

func TestACheckpointKeepsItsTimeUntilItsTransactionsAreChecked(t *testing.T) {
	f := newTestReceiver(t)
	f.storedUpTo = event.Position{Timeline: 1, Commit: f.lsn + 0x200}
	s := &Session{receiver: f.receiver}
	s.saved.WrittenAt = time.Unix(1, 0)
	now := time.Unix(100, 0)

	f.begin()
	if got := s.checkpointTime(now); !got.After(s.saved.WrittenAt) || got.Sub(s.saved.WrittenAt) > time.Millisecond {
		t.Errorf("before the checkpoint's transaction, the time is %v", got)
	}
	s.confirmed = f.storedUpTo.Commit + 1
	if got := s.checkpointTime(now); !got.Equal(now) {
		t.Errorf("with a slot that has passed the checkpoint, the time is %v", got)
	}
	s.confirmed = 0
	f.begin()
	if got := s.checkpointTime(now); !got.Equal(now) {
		t.Errorf("within the checkpoint's transaction, the time is %v", got)
	}
}

// Otherwise the overtaken transaction would look like a restore when the slot sends it again.
func TestTheLatestCommitNeedNotBeTheLast(t *testing.T) {
	f := newTestReceiver(t)
	latest := time.Unix(100, 0)
	f.handle(&decoder.Message{Kind: decoder.KindBegin, Begin: decoder.Begin{FinalLSN: 50, CommitTime: latest}})
	f.handle(&decoder.Message{Kind: decoder.KindBegin, Begin: decoder.Begin{FinalLSN: 60, CommitTime: latest.Add(-time.Minute)}})
	if got := time.UnixMicro(f.latestCommit.Load()); !got.Equal(latest) {
		t.Errorf("the latest commit is at %v, want %v", got, latest)
	}
}
