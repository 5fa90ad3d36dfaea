package inbox

import "testing"

// The values are those of {partition:N} in docs/messages.md.
func TestPartitionIsTheBridges(t *testing.T) {
	for _, test := range []struct {
		id      string
		n, want int
	}{{"4711", 16, 2}, {"4711", 10, 4}, {"Z%C3%BCrich", 16, 0}} {
		if got := partitionOf("app/public.outbox/order/"+test.id, test.n); got != test.want {
			t.Errorf("%+v: partition %d", test, got)
		}
	}
}
