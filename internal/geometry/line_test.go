package geometry

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// awkwardNumber draws a number of any precision, or one at or beside a half or a limit.
func awkwardNumber(random *rand.Rand) float64 {
	v := random.Float64() * 180
	switch random.IntN(8) {
	case 0, 1:
		unit := math.Pow10(random.IntN(10))
		v = math.Round(v*unit) / unit
	case 2:
		v = (math.Floor(v*scale) + 0.5) / scale
	case 3:
		v = math.Floor(v*512) / 512
	case 4:
		v *= math.Pow10(random.IntN(24) - 12)
	case 5:
		limits := []float64{0, 5e-8, 1e-7, 0.99999995, 9.99999995, 99.99999995, 179.99999995, 180, 180.0000001, 429.4967296, 429.4967297}
		v = limits[random.IntN(len(limits))]
	}
	if random.IntN(4) == 0 {
		v = math.Nextafter(v, float64(random.IntN(2))*1e20)
	}
	return math.Copysign(v, random.Float64()-0.5)
}

func TestLinesAreWrittenAsStrconvWritesTheirNumbers(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	for range 10_000 {
		stride, how := 2+random.IntN(8)/7, style{backwards: random.IntN(2) == 0}
		var line []float64
		var positions []string
		for range 1 + random.IntN(30) {
			var numbers []string
			for range stride {
				v := awkwardNumber(random)
				line, numbers = append(line, v), append(numbers, slowNumber(v))
			}
			positions = append(positions, "["+strings.Join(numbers, ",")+"]")
		}
		if how.backwards {
			slices.Reverse(positions)
		}

		w := writer{buf: append(make([]byte, 0, random.IntN(1000)), '>')}
		w.line(line, stride, how)
		if want := ">[" + strings.Join(positions, ",") + "]"; string(w.buf) != want {
			t.Fatalf("%v: %s, want %s", line, w.buf, want)
		}
	}
}

func TestGeoJSONIsTheSameInABufferOfAnySize(t *testing.T) {
	ewkb := marshal(t, circle(20), binary.LittleEndian)
	var want Feature
	if err := Encode(&want, ewkb, Options{}); err != nil {
		t.Fatal(err)
	}

	for size := range 2 * len(want.JSON) {
		f := Feature{json: make([]byte, size)}
		if err := Encode(&f, ewkb, Options{MaxBytes: len(want.JSON) - 1}); err != nil || f.Status != StatusOmittedTooLarge {
			t.Fatalf("%d bytes: status %s: %v", size, f.Status, err)
		}
		f.json = make([]byte, size)
		if err := Encode(&f, ewkb, Options{MaxBytes: len(want.JSON)}); err != nil || !bytes.Equal(f.JSON, want.JSON) {
			t.Fatalf("%d bytes: %s, want %s: %v", size, f.JSON, want.JSON, err)
		}
	}
}
