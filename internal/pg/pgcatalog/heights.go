package pgcatalog

import "strings"

// WithKnownHeights returns an expression for a PostGIS geometry, without its heights if one of them is not finite. ST_Transform would
// otherwise lose the whole position. Only the text shows such a height: the box ignores NaN. schema qualifies the functions, with its dot.
func WithKnownHeights(schema, shape string) string {
	return strings.NewReplacer("{gis}", schema, "{shape}", shape).Replace(
		`CASE WHEN {gis}ST_Zmflag({shape}) >= 2 AND {gis}ST_AsText({gis}ST_Force3DZ({shape}), 0) ~ 'NaN|Infinity' THEN {gis}ST_Force2D({shape}) ELSE {shape} END`)
}
