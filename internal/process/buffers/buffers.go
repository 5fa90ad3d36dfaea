// Package buffers reuses byte buffers of very uneven sizes, such as those of geometries. A new buffer for each would keep the garbage
// collector busy, and a buffer that stays with its user would grow to the largest size that it has met.
//
// The garbage collector frees a buffer that nobody has taken during two of its cycles.
package buffers

import (
	"math/bits"
	"os"
	"strings"
	"sync"
	"unsafe"
)

// The smallest and the largest buffer that is reused, as powers of two: 64 bytes and 1 MiB.
const smallest, largest = 6, 20

// free holds a pool for each capacity. It has the address of each buffer, because a slice in a pool takes an allocation.
var free [4*(largest-smallest) + 1]sync.Pool

// underTest is set by the linker in the programs that tests build.
var underTest string

// overwrites makes Put fill each buffer with zeros, in those programs and in test binaries. Code that uses a buffer after Put then
// publishes wrong bytes every time, and not only when another row happens to take the buffer.
var overwrites = underTest != "" || isTestBinary()

func isTestBinary() bool { return len(os.Args) > 0 && strings.HasSuffix(os.Args[0], ".test") }

// Get returns an empty buffer with room for size bytes. Its capacity is at most a quarter larger, or 64 bytes.
func Get(size int) []byte {
	if size > 1<<largest {
		return make([]byte, 0, size)
	}
	pool, capacity := poolFor(size)
	if first, ok := pool.Get().(*byte); ok {
		return unsafe.Slice(first, capacity)[:0]
	}
	return make([]byte, 0, capacity)
}

// Put takes a buffer back, which may be nil. Nobody may use its memory afterwards. A buffer with a capacity that Get does not
// reuse is left to the garbage collector.
func Put(b []byte) {
	if overwrites {
		clear(b[:cap(b)])
	}
	if cap(b) > 1<<largest {
		return
	}
	if pool, capacity := poolFor(cap(b)); capacity == cap(b) {
		pool.Put(unsafe.SliceData(b))
	}
}

// poolFor returns the pool of the smallest buffers that hold size bytes, and their capacity. There are four capacities between two
// powers of two: 1024 is followed by 1280, 1536, 1792 and 2048.
func poolFor(size int) (_ *sync.Pool, capacity int) {
	last := max(size, 1<<smallest) - 1
	step := bits.Len(uint(last)) - 3
	steps := last>>step + 1 // 5 to 8
	return &free[4*(step+3-smallest)+steps-8], steps << step
}
