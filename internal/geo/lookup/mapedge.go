package lookup

import (
	"bytes"
	"context"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// atMapEdge reports whether a bounding box reaches the antimeridian or a pole, or is wider than half the world.
func atMapEdge(box [4]float64) bool {
	west, south, east, north := box[0], box[1], box[2], box[3]
	reachesAntimeridian := west > east || west == -180 || east == 180
	reachesPole := south == -90 || north == 90
	return reachesAntimeridian || reachesPole || east-west > 180
}

// recheckPublished checks the GeoJSON of polygons whose validity may differ from that of the stored shape. Cutting at the edge of the map can
// make a valid one invalid. For a geography, the verdict on the stored shape says nothing there, or if edges are long.
func (s *session) recheckPublished(ctx context.Context, rows []*Row) error {
	for _, r := range rows {
		f := r.Feature
		mayBeReshaped := f.Bent || !f.HasBBox || atMapEdge(f.BBox)
		misjudged := r.geography && f.HasValid && mayBeReshaped
		mayBeHarmed := f.Valid && atMapEdge(f.BBox)
		switch {
		case misjudged && f.JSON == nil:
			f.Valid, f.HasValid = false, false
		case (misjudged || mayBeHarmed) && bytes.Contains(f.JSON, []byte("Polygon")):
			if err := s.checkGeoJSON(ctx, s.catalogs[r.statementKey()].postgis, f); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkGeoJSON sets the validity of f to that of its GeoJSON. postgisSchema is the quoted schema of the extension. If PostGIS refuses the
// value or the statement times out, the validity becomes unknown, which is no error. Any other error is returned, and leaves f as it is.
func (s *session) checkGeoJSON(ctx context.Context, postgisSchema string, f *geometry.Feature) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	sql := "SELECT " + postgisSchema + ".ST_IsValid(" + postgisSchema + ".ST_GeomFromGeoJSON($1::text))"
	result := s.conn.ExecParams(ctx, sql, [][]byte{f.JSON}, nil, nil, binaryFormat).Read()
	if result.Err == nil {
		f.Valid = isTrue(result.Rows[0][0])
		return nil
	}
	if err := classify("check a published geometry", result.Err); !isValueError(err) && !mayBeTimeout(err) {
		return err
	}
	f.Valid, f.HasValid = false, false
	return nil
}
