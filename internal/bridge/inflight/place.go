package inflight

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math"
	"strconv"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// The elements of a previous place, as tidegate.previous_place writes them after those of a geometry.Place.
const (
	placeElements = 7
	// wordBytes is how many bytes of an EWKB each element holds.
	wordBytes = 6
)

// parsePrevious parses a previous place: {srid,x,y,xmin,ymin,xmax,ymax}, optionally followed by the centroid's x and y, and then by a
// packed EWKB (see unpack). With mode Centroid, a centroid on Earth replaces x and y. shape is the EWKB in hexadecimal. It is nil if that
// is absent or cannot be unpacked, and the place is still valid then.
func parsePrevious(text []byte, mode geometry.PointMode) (place geometry.Place, shape []byte, ok bool) {
	if bytes.Count(text, []byte(",")) < placeElements {
		place, ok = geometry.ParsePlace(text)
		return place, nil, ok
	}
	inner, closed := bytes.CutSuffix(text, []byte("}"))
	more := bytes.SplitN(inner, []byte(","), placeElements+1)[placeElements]
	place, ok = geometry.ParsePlace(append(bytes.Clone(inner[:len(inner)-len(more)-1]), '}'))
	var numbers []float64
	for element := range bytes.SplitSeq(more, []byte(",")) {
		n, err := strconv.ParseFloat(string(element), 64)
		if err != nil || math.IsNaN(n) || math.IsInf(n, 0) {
			ok = false
		}
		numbers = append(numbers, n)
	}
	if !ok || !closed || len(numbers) < 2 {
		return geometry.Place{}, nil, false
	}
	x, y := numbers[0], numbers[1]
	if mode == geometry.Centroid && isOnEarth(place, x, y) {
		place.X, place.Y = x, y
	}
	return place, unpack(numbers[2:]), true
}

// isOnEarth checks a point in the SRID of a place, as geometry.Encode does: the centroid of a shape that crosses itself can lie off
// the Earth. Only degrees can be checked.
func isOnEarth(place geometry.Place, x, y float64) bool {
	if place.SRID != 4326 {
		return true
	}
	return math.Abs(x) <= 540 && math.Abs(y) <= 90
}

// unpack returns packed bytes in hexadecimal. numbers[0] is their count, and each later number holds wordBytes of them, big-endian. It
// returns nil if the numbers do not have that form.
func unpack(numbers []float64) []byte {
	if len(numbers) < 2 || math.Ceil(numbers[0]/wordBytes) != float64(len(numbers)-1) {
		return nil
	}
	var data []byte
	for _, n := range numbers[1:] {
		if n < 0 || n >= 1<<(8*wordBytes) {
			return nil
		}
		data = append(data, binary.BigEndian.AppendUint64(nil, uint64(n))[8-wordBytes:]...)
	}
	return hex.AppendEncode(nil, data[:int(numbers[0])])
}
