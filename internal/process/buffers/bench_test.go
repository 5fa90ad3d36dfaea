package buffers

import (
	"math"
	"math/rand/v2"
	"testing"
)

// BenchmarkUnevenSizes fills buffers of 256 bytes to 64 KiB, of which a thousand are in use at once. Its rival allocates each one.
func BenchmarkUnevenSizes(b *testing.B) {
	overwrites = false // as in the product
	b.Cleanup(func() { overwrites = true })

	content := make([]byte, 64<<10)
	run := func(name string, get func(int) []byte, put func([]byte)) {
		b.Run(name, func(b *testing.B) {
			random := rand.New(rand.NewPCG(1, 2))
			inUse := make([][]byte, 1000)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				size := int(math.Exp2(8 + 8*random.Float64()))
				oldest := &inUse[i%len(inUse)]
				put(*oldest)
				*oldest = append(get(size), content[:size]...)
			}
		})
	}
	run("reused", Get, Put)
	run("allocated", func(size int) []byte { return make([]byte, 0, size) }, func([]byte) {})
}
