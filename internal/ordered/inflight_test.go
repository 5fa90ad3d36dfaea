package ordered

import "testing"

func TestReplyToAnUnusedEntryBelongsToNoMessage(t *testing.T) {
	table := newInFlightTable("inbox", 4)
	if table.find(table.inbox+"0.0") != nil {
		t.Error("an entry that was never used has the token 0")
	}
}
