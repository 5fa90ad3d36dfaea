package event

import (
	"encoding/hex"
	"testing"

	"github.com/tidegate-cdc/tidegate/decoder"
)

func TestARowIsKeptWithoutTheCredentialsThatItDoesNotPublish(t *testing.T) {
	const (
		headers = ` {"cookie": ["a"], "x": {"Cookie": "b"}, "AUTHORIZ\u0041TION" : "c"}`
		cleared = ` {"cookie": null, "x": {"Cookie": "b"}, "AUTHORIZ\u0041TION" : null}`
	)
	whole, at := Field{Column: "meta"}, func(path string) Field { return Field{Column: "meta", Path: path} }
	bytea := func(text string) string { return hexPrefix + hex.EncodeToString([]byte(text)) }
	for name, c := range map[string]struct {
		fields     map[string]Field
		header     Field
		oid        uint32
		text, want string
	}{
		"a column":         {fields: map[string]Field{"headers": whole}, text: headers, want: cleared},
		"a bytea":          {fields: map[string]Field{"headers": whole}, oid: oidBytea, text: bytea(headers), want: bytea(cleared)},
		"invalid JSON":     {fields: map[string]Field{"headers": whole}, text: `{"Set-Cookie":"a",`, want: `{"Set-Cookie":null,`},
		"a string":         {fields: map[string]Field{"headers": at("h")}, text: `{"h":"{\"Cookie\":1}"}`, want: `{"h":"{\"Cookie\":null}"}`},
		"in an array":      {fields: map[string]Field{"headers": at("[1]")}, text: `[{"cookie":1},{"cookie":1}]`, want: `[{"cookie":1},{"cookie":null}]`},
		"one by one":       {header: at("x"), text: headers, want: cleared},
		"a named one":      {header: at("Cookie"), text: `{"Cookie":1,"Proxy-Authorization":2}`, want: `{"Cookie":1,"Proxy-Authorization":null}`},
		"beside a payload": {fields: map[string]Field{"headers": at("h"), "payload": at("p")}, text: `{"p":{"cookie":1},"h":{"cookie":1}}`, want: `{"p":{"cookie":1},"h":{"cookie":null}}`},
		"in the payload":   {fields: map[string]Field{"headers": at("h"), "payload": whole}, text: `{"h":{"cookie":1}}`, want: `{"h":{"cookie":1}}`},
		"no headers":       {text: headers, want: headers},
	} {
		table := &Table{Name: "public.outbox", Kind: KindEvent, Columns: Columns{ID: "id", Payload: "id"}, Fields: c.fields}
		if c.header.Column != "" {
			table.Headers = []HeaderField{{Name: "X", Field: c.header}}
		}
		columns := []Column{{"id", oidText}, {"meta", oidText}}
		if c.oid != 0 {
			columns[1].TypeOID = c.oid
		}
		row := decoder.Tuple{{Kind: decoder.ValueText, Data: []byte("1")}, {Kind: decoder.ValueText, Data: []byte(c.text)}}
		b, err := table.BindColumns(columns)
		if err != nil {
			t.Fatal(name, err)
		}
		var ev Event
		if err := b.Fill(&ev, row); err != nil {
			t.Fatal(name, err)
		}
		if got := string(ev.WithoutCredentials(columns, row)[1].Data); got != c.want || string(row[1].Data) != c.text {
			t.Errorf("%s: %s, want %s; the row has %s", name, got, c.want, row[1].Data)
		}
	}
}
