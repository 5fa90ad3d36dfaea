package source

import (
	"cmp"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// IsUnusable reports whether a feature has a geometry that gives its event neither a shape nor a place.
func IsUnusable(f *geometry.Feature) bool {
	return f.Status == geometry.StatusInvalidCoordinates || f.Status == geometry.StatusUnsupported
}

// WhyUnusable returns why a geometry of the outbox is unusable, and what corrects that. sqlState is the feature's lookup.Row.SQLState.
func (o *Outbox) WhyUnusable(f *geometry.Feature, sqlState string) (cause, fix string) {
	if sqlState != "" { // the server's message may quote the feature's data
		return fmt.Sprintf("PostgreSQL fails to read their features (SQLSTATE %s)", sqlState),
			"select such a feature from " + o.Features.Table + " to see the error, and correct its data or the view"
	}

	srid := cmp.Or(int(f.SourceSRID), o.Features.AssumeSRID)
	offEarth := f.Status == geometry.StatusInvalidCoordinates

	key := "outboxes[].feature.assume_srid"
	if o.Changes != nil {
		key = "tables[].assume_srid"
	}
	assume := "set " + key + " to the SRID of the coordinates, and restart the bridge"
	const relabel = "if the column has the wrong SRID, set the right one with PostGIS's UpdateGeometrySRID; otherwise "

	switch {
	case offEarth && f.SourceSRID == 0:
		return fmt.Sprintf("they have no SRID, and their coordinates are not on Earth in the assumed SRID %d", srid), assume
	case offEarth:
		return fmt.Sprintf("their coordinates are not on Earth in their SRID %d", srid), relabel + "correct the coordinates"
	case srid == 4326: // needs no transformation
		return "GeoJSON cannot express their shapes", "correct the shapes; ST_IsValidReason says what is wrong"
	case f.SourceSRID == 0:
		return fmt.Sprintf("they have no SRID, and PostGIS cannot convert them from the assumed SRID %d", srid), assume
	}
	return fmt.Sprintf("PostGIS cannot convert them from their SRID %d", srid), relabel + "define the SRID in spatial_ref_sys, or correct the shapes"
}
