package lookup

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math"
)

// pointHead is the start of a 2D point with SRID 4326, in hex, as a server on a little-endian machine writes it.
var pointHead = []byte("0101000020E6100000")

// pointSize is the length of such a point in bytes.
const pointSize = 1 + 4 + 4 + 8 + 8

// fillWithoutServer fills a row with a given geometry if that needs no server: the geometry is null, or a point that PostGIS would
// return unchanged and report as valid. Empty points and coordinates that are not finite are left to the server. It returns false if it has
// left the row untouched.
func fillWithoutServer(r *Row) bool {
	var values [columns][]byte
	values[colFound] = []byte{1}
	if r.Geometry != nil {
		var point [pointSize]byte
		if len(r.Geometry) != 2*pointSize || !bytes.HasPrefix(r.Geometry, pointHead) {
			return false
		}
		if _, err := hex.Decode(point[:], r.Geometry); err != nil || !finite(point[9:17]) || !finite(point[17:]) {
			return false
		}
		values[colSRID] = point4326
		values[colValid], values[colEWKB] = []byte{1}, point[:]
	}
	fill(r, values[:])
	return true
}

var point4326 = binary.BigEndian.AppendUint32(nil, 4326)

func finite(float64LE []byte) bool {
	f := math.Float64frombits(binary.LittleEndian.Uint64(float64LE))
	return !math.IsNaN(f) && !math.IsInf(f, 0)
}
