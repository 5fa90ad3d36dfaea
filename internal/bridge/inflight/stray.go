package inflight

import (
	"bytes"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/stray"
)

// CheckStray returns a *stray.Error if a mapped column has a byte without a Unicode equivalent.
func CheckStray(b *event.Binding, values decoder.Tuple) error {
	for i, v := range values {
		if stray.In(v.Data) && i < len(b.Columns()) && slices.Contains(b.Mapped(), b.Columns()[i].Name) {
			return stray.Check(b.Columns()[i].Name, v.Data)
		}
	}
	return nil
}

// fill is Binding.Fill, and refuses a row with a stray byte. It reads such a row with U+FFFD in that place, because the aggregate may be a
// member of its JSON. The columns of the id and the aggregate stay as they are, because the row is found by them.
func fill(ev *event.Event, b *event.Binding, values decoder.Tuple) error {
	err := b.Fill(ev, values)
	refusal := CheckStray(b, values)
	if refusal == nil {
		return err
	}
	readable := slices.Clone(values)
	kept := [][]byte{ev.ID, ev.AggregateType, ev.AggregateID}
	for i, v := range values {
		if stray.In(v.Data) && !slices.ContainsFunc(kept, func(own []byte) bool { return bytes.Equal(own, v.Data) }) {
			readable[i].Data = stray.Replace(v.Data)
		}
	}
	_ = b.Fill(ev, readable) // the stray byte is the reason
	return refusal
}
