package config

import "github.com/tidegate-cdc/tidegate/internal/geometry"

// NoH3 is why a program without H3 refuses map features, and GetH3 is what to do.
const (
	NoH3  = "needs H3, which is written in C, and this program was built without cgo"
	GetH3 = "use a release for Linux, or build with CGO_ENABLED=1 and a C compiler"
)

// HasH3 reports whether this program can compute the cell of a place.
func HasH3() bool {
	_, ok := geometry.Cell(0, 0, 0)
	return ok
}
