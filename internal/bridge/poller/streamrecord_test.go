package poller

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/publish"
)

// Without the newer stream record, a start after the limit was lifted would take the removal for a purge.
func TestStreamRecordIsSavedOnceMoreAfterItsMessageWasRemoved(t *testing.T) {
	at := func(first, seq uint64) *streamRecord {
		return &streamRecord{Mark: publish.Mark{Seq: 10, MsgID: "a"}, Fingerprint: publish.Fingerprint{First: first, Seq: seq}}
	}
	for _, tc := range []struct {
		name        string
		own, stored *streamRecord
		want        bool
	}{
		{"older messages removed", at(10, 10), at(1, 10), false},
		{"newer fingerprint", at(1, 10), at(1, 9), true},
		{"removed", at(11, 10), at(1, 10), true},
		{"removed before its fingerprint was taken", at(11, 0), at(1, 9), true},
		{"removal already saved", at(12, 10), at(11, 10), false},
		{"removal saved by another instance", at(1, 10), at(11, 0), false},
	} {
		if got := tc.own.isAheadOf(tc.stored); got != tc.want {
			t.Errorf("%s: got %t", tc.name, got)
		}
	}
}
