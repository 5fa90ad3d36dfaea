package parking

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgjson"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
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

// SetIncomplete records why the values of a change must not be published.
func (c *Content) SetIncomplete(why string) {
	c.Columns = append(slices.Clip(c.Columns), event.Column{Name: IncompleteColumn, TypeOID: pgtype.TextOID})
	c.Values = append(slices.Clip(c.Values), decoder.Value{Kind: decoder.ValueText, Data: []byte(why)})
}

// storedContent is Content as JSON in the bucket. A value that is not UTF-8 is stored as bytes: a database with encoding
// SQL_ASCII may hold any. So is a long one if that is shorter: escapes can make a text six times as long.
type storedContent struct {
	Columns     []storedColumn `json:"columns,omitempty"`
	CommittedAt time.Time      `json:"committed_at,omitzero"`
}

type storedColumn struct {
	Name string  `json:"name"`
	Type uint32  `json:"type"`
	Text *string `json:"text,omitempty"`
	// Bytes holds a value that is not stored as Text. If both are nil, the value is NULL.
	Bytes []byte `json:"bytes,omitempty"`
}

// alwaysText is the length in bytes up to which UTF-8 is stored as text.
const alwaysText = 64 << 10

// encode returns c as the JSON of a storedContent. If the value of one column is unknown it leaves out all of them, and the row is read
// from its table later. It allocates once, because the values may be large.
func (c *Content) encode() []byte {
	frame := encode(storedContent{CommittedAt: c.CommittedAt})
	isUnknown := func(v decoder.Value) bool { return v.Kind != decoder.ValueNull && v.Kind != decoder.ValueText }
	if len(c.Values) == 0 || slices.ContainsFunc(c.Values, isUnknown) {
		return frame
	}

	// The first pass chooses text or base64 for each value, and adds up the size. The second one writes.
	heads := make([][]byte, len(c.Values))
	asBytes := make([]bool, len(c.Values))
	size := len(`"columns":[],`) + len(frame)
	for i, v := range c.Values {
		heads[i] = encode(storedColumn{Name: c.Columns[i].Name, Type: c.Columns[i].TypeOID})
		length := pgjson.Type{}.Size(v.Data)
		encoded := len(`""`) + base64.StdEncoding.EncodedLen(len(v.Data))
		asBytes[i] = !utf8.Valid(v.Data) || length > max(encoded, alwaysText)
		if asBytes[i] {
			length = encoded
		}
		size += len(heads[i]) + len(`,"bytes":,`) + length
	}

	data := append(make([]byte, 0, size), `{"columns":[`...)
	for i, v := range c.Values {
		data = append(data, bytes.TrimSuffix(heads[i], []byte("}"))...)
		switch {
		case v.Kind == decoder.ValueNull:
		case asBytes[i]:
			data = append(base64.StdEncoding.AppendEncode(append(data, `,"bytes":"`...), v.Data), '"')
		default:
			data = pgjson.AppendString(append(data, `,"text":`...), v.Data)
		}
		data = append(data, "},"...)
	}

	data[len(data)-1] = ']' // This replaces the comma after the last column.
	if !c.CommittedAt.IsZero() {
		data = append(data, ',')
	}
	return append(data, frame[len("{"):]...)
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
		c.Columns = append(c.Columns, event.Column{Name: exactjson.Unescape(column.Name), TypeOID: column.Type})
		c.Values = append(c.Values, value)
	}
	return nil
}

// Load reads a row with its content. It returns nil if the bucket does not hold all of it.
func Load(ctx context.Context, c *publish.Conn, source, name string) (*Row, error) {
	return LoadWithin(ctx, c, source, name, 0)
}

// LoadWithin is Load for a table's change. Unless longest is 0, a value that takes more bytes in the bucket becomes changes.Unknown, and
// the content is then Incomplete. Entries of earlier releases may have any size.
func LoadWithin(ctx context.Context, c *publish.Conn, source, name string, longest int) (*Row, error) {
	e, err := c.Get(ctx, BucketKey(source, name))
	if e == nil || err != nil {
		return nil, err
	}
	r, err := Decode(source, e)
	if r == nil {
		return nil, err
	}
	all := joiner{longest: longest, data: e.Data}
	for n := range r.Parts {
		part, err := c.Get(ctx, partOf(source, name, n))
		if part == nil || err != nil {
			return nil, err
		}
		all.add(part.Data, r.Parts-n)
	}
	if len(all.data) > 0 {
		if err := r.Content.decode(all.data); err != nil {
			if r.Parts > 0 {
				err = fmt.Errorf("decode its parts %s to %s: %w", partOf(source, name, 0), partOf(source, name, r.Parts-1), err)
			}
			return nil, rowRecord(e.Key()).Damaged(e, err)
		}
	}
	if all.dropped && r.Content.Incomplete() == "" {
		r.Content.SetIncomplete("the parked values are larger than publish.max_row")
	}
	return r, nil
}
