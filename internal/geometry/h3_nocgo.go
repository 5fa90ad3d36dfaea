//go:build !cgo

package geometry

// Cell reports false for every position, because the H3 library is written in C, and this program was built without cgo.
func Cell(_, _ float64, _ int) (uint64, bool) { return 0, false }

// ParseCell reports false for every text, for the same reason as Cell.
func ParseCell([]byte) (uint64, bool) { return 0, false }
