package features

import (
	"bytes"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Growing would copy a large value dozens of times.
func TestPropertiesAreAllocatedOnce(t *testing.T) {
	c := Columns{propertiesAt: []int{0, 1}, types: []byte("25 25 ")}
	row := decoder.Tuple{{Kind: decoder.ValueText, Data: bytes.Repeat([]byte(`a"\`), 100_000)}, {Kind: decoder.ValueNull}}
	var values []byte
	allocations := testing.AllocsPerRun(10, func() { values, _ = c.valuesOf(row) })
	if want := `25 25 ("` + string(bytes.Repeat([]byte(`a""\\`), 100_000)) + `",)`; string(values) != want || allocations != 1 {
		t.Errorf("%d bytes in %v allocations, want %d in one", len(values), allocations, len(want))
	}
}
