package parking

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// IncompleteColumn follows the columns of a table's change if some of its values were too large to be read. It holds the reason.
const IncompleteColumn = "tidegate: incomplete"

// Incomplete returns the value of IncompleteColumn, or "".
func (c *Content) Incomplete() string {
	if n := len(c.Columns) - 1; n >= 0 && c.Columns[n].Name == IncompleteColumn {
		return string(c.Values[n].Data)
	}
	return ""
}

// storedContent is Content as JSON in the bucket. A value that is not UTF-8 is stored as bytes: a database with encoding
// SQL_ASCII may hold any.
type storedContent struct {
	Columns     []storedColumn `json:"columns,omitempty"`
	CommittedAt time.Time      `json:"committed_at,omitzero"`
}

type storedColumn struct {
	Name  string  `json:"name"`
	Type  uint32  `json:"type"`
	Text  *string `json:"text,omitempty"`
	Bytes []byte  `json:"bytes,omitempty"` // instead of text that is not UTF-8
}

// encode returns c as JSON. If the value of one column is unknown it leaves out all of them, and the row is read from its table
// later.
func (c *Content) encode() []byte {
	stored := storedContent{CommittedAt: c.CommittedAt}
	for i, v := range c.Values {
		column := storedColumn{Name: c.Columns[i].Name, Type: c.Columns[i].TypeOID}
		switch {
		case v.Kind == decoder.ValueNull:
		case v.Kind != decoder.ValueText:
			return (&Content{CommittedAt: c.CommittedAt}).encode()
		case utf8.Valid(v.Data):
			text := string(v.Data)
			column.Text = &text
		default:
			column.Bytes = v.Data
		}
		stored.Columns = append(stored.Columns, column)
	}
	data, err := json.Marshal(stored)
	if err != nil {
		panic("parking: " + err.Error()) // JSON holds all of these types
	}
	return data
}

func (c *Content) decode(data []byte) error {
	var stored storedContent
	if err := json.Unmarshal(data, &stored); err != nil {
		return err
	}
	c.CommittedAt = stored.CommittedAt
	for _, column := range stored.Columns {
		value := decoder.Value{Kind: decoder.ValueText, Data: column.Bytes}
		switch {
		case column.Text != nil:
			value.Data = []byte(*column.Text)
		case column.Bytes == nil:
			value.Kind = decoder.ValueNull
		}
		c.Columns = append(c.Columns, event.Column{Name: column.Name, TypeOID: column.Type})
		c.Values = append(c.Values, value)
	}
	return nil
}

// Load reads a row with its content. It returns nil if the bucket does not hold all of it.
func Load(ctx context.Context, c *publish.Conn, source, name string) (*Row, error) {
	e, err := c.Get(ctx, BucketKey(source, name))
	if e == nil || err != nil {
		return nil, err
	}
	r, ok := Read(source, e)
	if !ok {
		return nil, nil
	}
	data := e.Data
	for n := range r.Parts {
		part, err := c.Get(ctx, partOf(source, name, n))
		if part == nil || err != nil {
			return nil, err
		}
		data = append(data, part.Data...)
	}
	if len(data) > 0 {
		if err := r.Content.decode(data); err != nil {
			return nil, fmt.Errorf("read parked row %s: %w", name, err)
		}
	}
	return r, nil
}
