package inflight

import (
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/charset"
)

// CheckGaps returns a *charset.GapError if a mapped column has a byte without a Unicode equivalent, and values from which the row's
// aggregate can still be read. The id keeps its gaps, because the row is found by it.
func CheckGaps(b *event.Binding, values decoder.Tuple) (readable decoder.Tuple, err error) {
	if !slices.ContainsFunc(values, func(v decoder.Value) bool { return charset.HasGap(v.Data) }) || len(values) != len(b.Columns()) {
		return values, nil
	}
	readable = slices.Clone(values)
	mapped := b.Mapped()
	for i, c := range b.Columns() {
		gap := charset.Check(c.Name, values[i].Data)
		if gap == nil || !slices.Contains(mapped, c.Name) {
			continue
		}
		if err = gap; c.Name != b.IDColumn() {
			readable[i].Data = charset.WithoutGaps(values[i].Data)
		}
	}
	return readable, err
}
