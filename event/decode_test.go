package event

import (
	"strings"
	"testing"
)

func TestPayloadIsDecodedFromBase64(t *testing.T) {
	for _, c := range []struct{ path, doc, want, contentType, reason string }{
		{"v", `{"v":"eyJhIjoxfQ=="}`, `{"a":1}`, jsonType, ""},
		{"v", `{"v":"eyJh\nIjoxfQ=="}`, `{"a":1}`, jsonType, ""},
		{"v", `{"v":"CP8\/"}`, "\x08\xff?", binaryType, ""},
		{"v", `{"v":""}`, "", binaryType, ""},
		{"v", `{"v":null}`, sqlNull, binaryType, ""},
		{"", `eyJhIjoxfQ==`, `{"a":1}`, jsonType, ""},
		{"", sqlNull, sqlNull, binaryType, ""},
		{path: "v", doc: `{"v":"ey!h"}`, reason: "path v: illegal base64 data at input byte 2, but columns.payload has decode: base64"},
		{path: "v", doc: `{"v":1234}`, reason: "path v: not a string"},
		{path: "v", doc: `{}`, reason: "path v: the member is missing"},
	} {
		ev, err := fillMapped(t, minimal(map[string]Field{"payload": {Column: "c", Path: c.path, Decode: "base64"}}), oidText, c.doc)
		if c.reason != "" {
			if err == nil || !strings.HasPrefix(err.Error(), "publish row 7 of app.messages: column c: "+c.reason) {
				t.Errorf("%s: %v", c.doc, err)
			}
			continue
		}
		got := string(ev.Payload)
		if ev.PayloadNull {
			got = sqlNull
		}
		if err != nil || got != c.want || ev.ContentType != c.contentType {
			t.Errorf("%s: %q as %s, %v", c.doc, got, ev.ContentType, err)
		}
	}
}

func TestPayloadStaysJSONWithDecodeNone(t *testing.T) {
	table := minimal(map[string]Field{"payload": {Column: "c", Path: "v", Decode: "none"}})
	for _, value := range []string{`"noon"`, `""`, `"\u00e9\n"`, `"{\"a\":1}"`, `"null"`, `1.50`, `true`, `{"a":1}`} {
		ev, err := fillMapped(t, table, oidText, `{"v":`+value+`}`)
		if err != nil || string(ev.Payload) != value || ev.ContentType != jsonType {
			t.Errorf("%s: %q as %s, %v", value, ev.Payload, ev.ContentType, err)
		}
	}
}

func TestOnlyThePayloadIsDecodedAndOnlyFromBase64(t *testing.T) {
	for want, fields := range map[string]map[string]Field{
		"only columns.payload":  {"aggregate_id": {Column: "c", Decode: "base64"}},
		"other than base64":     {"payload": {Column: "c", Decode: "hex"}},
		"none without path":     {"payload": {Column: "c", Decode: "none"}},
		"decode without column": {"payload": {Value: "e30=", Decode: "base64"}},
	} {
		if _, err := fillMapped(t, minimal(fields), oidText, "e30="); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
