package changes

import (
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/stray"
)

// MaxPlace is the most bytes of a geometry's text that a change keeps if it is too large. A row with a longer one counts as having been
// anywhere.
const MaxPlace = 256 << 10

// mostGrowth bounds how many times longer than its text the JSON of a usual value is. The worst case is an array of composites, in which
// a comma becomes the name of a field.
const mostGrowth = 128

// TooLargeError is why the values of a table's row were left out.
type TooLargeError struct {
	// Size and Max are in bytes.
	Size, Max int
	// AsJSON means that Size is that of the JSON, and not of PostgreSQL's text.
	AsJSON bool
}

func (e *TooLargeError) Error() string {
	if e.AsJSON {
		return fmt.Sprintf("the row has %d bytes as JSON, more than both publish.max_row and max_payload of the NATS server, %d", e.Size, e.Max)
	}
	return fmt.Sprintf("the row has %d bytes, more than publish.max_row, %d", e.Size, e.Max)
}

// Limits holds publish.max_row and max_payload of the NATS server, in bytes. The zero value limits nothing.
type Limits struct{ MaxRow, MaxPayload int }

// JSON returns the most bytes that the values of a change may have as JSON. No message can hold more, and the memory may not.
func (l Limits) JSON() int { return max(l.MaxRow, l.MaxPayload) }

// EncodeWithin is Encode with bounded memory. The previous properties are null if no message can hold them, or if one has a byte without a
// Unicode equivalent. If the key or the new properties have such a byte, if no message can hold the new properties, or if c is TooLarge,
// the row has only the key and small geometries, and the error says why. So the row is valid with an error too, and is the one to park. Like that
// of Encode, it lasts until the next call.
func (e *Encoder) EncodeWithin(s *Shape, c Change, at event.Position, l Limits) (decoder.Tuple, error) {
	withoutPrevious := false
	if c.TooLarge == nil && !c.Action.IsMarker() {
		c.TooLarge = s.strayInRequired(&c)
		if c.full && s.strayIn(c.Old, s.Published) != nil {
			c.full = false
			withoutPrevious = true
		}
	}
	if c.TooLarge == nil && l.MaxPayload > 0 {
		if size := s.sizeAbove(&c, c.New, l.JSON()); size > 0 {
			c.TooLarge = &TooLargeError{Size: size, Max: l.JSON(), AsJSON: true}
		} else if c.full && s.sizeAbove(&c, c.Old, l.MaxPayload) > 0 {
			c.full = false
			withoutPrevious = true
		}
	}
	if c.TooLarge != nil {
		c.New, c.Old = s.keyAndPlace(c.New), s.keyAndPlace(c.Old)
	}
	row := e.Encode(s, &c, at)
	if withoutPrevious {
		row[slices.Index(recordColumns[:], PreviousColumn)] = decoder.Value{Kind: decoder.ValueText, Data: []byte("null")}
	}
	return row, c.TooLarge
}

// strayInRequired is strayIn for the values that a message cannot do without: the keys and the new properties.
func (s *Shape) strayInRequired(c *Change) error {
	if err := s.strayIn(c.New, s.Key); err != nil {
		return err
	}
	if err := s.strayIn(c.Old, s.Key); err != nil {
		return err
	}
	return s.strayIn(c.New, s.Published)
}

// strayIn returns a *stray.Error if one of some columns has a byte without a Unicode equivalent.
func (s *Shape) strayIn(row decoder.Tuple, columns []int) error {
	for _, i := range columns {
		if row != nil && stray.In(row[i].Data) {
			return stray.Check(s.Columns[i].Name, row[i].Data)
		}
	}
	return nil
}

// sizeAbove returns the bytes of JSON of the published values in a row of c, if they exceed most, and otherwise 0.
// A row that is small by mostGrowth is not measured.
func (s *Shape) sizeAbove(c *Change, row decoder.Tuple, most int) (size int) {
	if Memory(row) <= most/mostGrowth {
		return 0
	}
	columns := s.Columns
	if c.columns != nil {
		columns = c.columns
	}
	for i, v := range row {
		if v.Kind == decoder.ValueText && slices.Contains(s.Published, i) {
			size += columns[i].Type.Size(v.Data)
		}
	}
	if size <= most {
		return 0
	}
	return size
}

// keyAndPlace returns a row in which only the key and a small geometry are known.
func (s *Shape) keyAndPlace(row decoder.Tuple) decoder.Tuple {
	row = slices.Clone(row)
	for i, v := range row {
		isSmallGeometry := i == s.Geometry && len(v.Data) <= MaxPlace
		if !slices.Contains(s.Key, i) && !isSmallGeometry {
			row[i] = decoder.Value{Kind: decoder.ValueUnchanged}
		}
	}
	return row
}
