package slotmonitor

import "testing"

func TestParkedRowsAreCountedApartFromWaitingOnes(t *testing.T) {
	t.Parallel()
	for counts, want := range map[[2]int]string{
		{1, 0}: "1 row is parked",
		{2, 0}: "2 rows are parked",
		{2, 1}: "1 row is parked, and 1 waits behind it",
		{5, 3}: "2 rows are parked, and 3 wait behind them",
		{1, 1}: "1 row waits to be released",
		{4, 4}: "4 rows wait to be released",
	} {
		if got := ParkedText(counts[0], counts[1]); got != want {
			t.Errorf("%v: got %q, want %q", counts, got, want)
		}
	}
}
