package geometry

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/twpayne/go-geom"
)

// geometryOfSize returns a geometry of n positions as EWKB.
func geometryOfSize(b *testing.B, n int) []byte {
	b.Helper()
	if n == 1 {
		return marshal(b, geom.NewPointFlat(geom.XY, []float64{13.4051234, 52.5254321}).SetSRID(4326), binary.LittleEndian)
	}
	return marshal(b, circle(n), binary.LittleEndian)
}

var sizes = []int{1, 65, 1025, 40001}

// BenchmarkEncode converts EWKB to GeoJSON, with bounding box and routing point.
func BenchmarkEncode(b *testing.B) {
	for _, n := range sizes {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			wkb := geometryOfSize(b, n)
			var f Feature
			b.ReportAllocs()
			b.SetBytes(int64(len(wkb)))
			for b.Loop() {
				if err := Encode(&f, wkb, Options{}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkWriteGeoJSON writes a decoded geometry as GeoJSON.
func BenchmarkWriteGeoJSON(b *testing.B) {
	for _, n := range sizes {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			var f Feature
			if err := Encode(&f, geometryOfSize(b, n), Options{}); err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			for b.Loop() {
				w := writer{buf: f.json[:0]}
				w.geometry(&f.shape)
				f.json = w.buf
			}
		})
	}
}

// BenchmarkAppendNumber writes longitudes. Its rival, strconv, rounds alike, and does not even remove trailing zeros.
func BenchmarkAppendNumber(b *testing.B) {
	random := rand.New(rand.NewPCG(1, 2))
	var numbers [4096]float64
	for i := range numbers {
		numbers[i] = 360*random.Float64() - 180
	}
	buf := make([]byte, 0, 32)

	b.Run("words", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			AppendNumber(buf, numbers[i%len(numbers)])
		}
	})
	b.Run("strconv", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			strconv.AppendFloat(buf, numbers[i%len(numbers)], 'f', Decimals, 64)
		}
	})
}
