package buffers

import (
	"bytes"
	"sync"
	"testing"
)

func TestEachSizeHasAPoolOfOneCapacityThatFitsIt(t *testing.T) {
	capacities := map[*sync.Pool]int{}
	for size := range 1<<largest + 1 {
		pool, capacity := poolFor(size)
		if capacity < size || capacity > max(size+size/4, 1<<smallest) {
			t.Fatalf("%d bytes get a capacity of %d", size, capacity)
		}
		if other, ok := capacities[pool]; ok && other != capacity {
			t.Fatalf("one pool has buffers of %d and %d bytes", other, capacity)
		}
		capacities[pool] = capacity
	}
}

func TestBuffersOfOtherCapacitiesAreNotReused(t *testing.T) {
	Put(nil)
	for _, size := range []int{1, 1000, 1<<largest + 1, 2 << largest} {
		other := make([]byte, size)
		Put(other)
		if b := Get(size); len(b) != 0 || cap(b) < size || &b[:1][0] == &other[0] {
			t.Errorf("%d bytes: length %d, capacity %d, reused %t", size, len(b), cap(b), &b[:1][0] == &other[0])
		}
	}
}

func TestAReturnedBufferIsOverwrittenInTests(t *testing.T) {
	for _, size := range []int{1, 1000, 1<<largest + 1} {
		b := append(Get(size), bytes.Repeat([]byte{'x'}, size)...)
		Put(b[:0])
		if bytes.Contains(b, []byte{'x'}) {
			t.Errorf("a buffer of %d bytes keeps its content", size)
		}
	}
}
