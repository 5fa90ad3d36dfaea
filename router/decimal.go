package router

import (
	"bytes"
	"cmp"
	"strconv"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// decimalCellLen is the number of decimal digits of every H3 cell.
const decimalCellLen = 18

// locateByDecimalKeys takes the cells that are still unknown from keys that hold a cell as a bigint. It changes no key.
func (r *Route) locateByDecimalKeys(ev *event.Event) {
	if r.cell == 0 {
		r.cell = cmp.Or(decimalCell(ev.RoutingKey), decimalCell(ev.PreviousKey))
	}
	// Equal keys mean that the feature has not moved, even if its geometry gives another cell.
	if r.before.cell == 0 && !bytes.Equal(ev.PreviousKey, ev.RoutingKey) {
		r.before.cell = decimalCell(ev.PreviousKey)
	}
}

// decimalCell returns the H3 cell that a key holds as a decimal number, or 0.
func decimalCell(key []byte) uint64 {
	if len(key) != decimalCellLen {
		return 0
	}
	n, err := strconv.ParseUint(string(key), 10, 64)
	if err != nil {
		return 0
	}
	var hex [16]byte
	cell, _ := geometry.ParseCell(geometry.AppendCell(hex[:0], n))
	return cell
}
