package router

import (
	"errors"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
)

func TestHeadersHaveAFixedOrder(t *testing.T) {
	ev := order()
	ev.Version, ev.Late, ev.PayloadNull, ev.Traceparent = []byte("1"), "parked", true, []byte("00-1-2-01")
	ev.Headers = []byte(`{"z":"1","a":"2"}`)
	var names []string
	for _, h := range fill(t, newRoute(t, outbox, "o.{event_type}"), ev, nil).Headers {
		names = append(names, h.Name)
	}
	want := "Nats-Msg-Id Tidegate-Id Tidegate-Event-Type Tidegate-Aggregate-Type Tidegate-Aggregate-Id Tidegate-Version " +
		"Tidegate-Committed-At Tidegate-Position Tidegate-Late Tidegate-Null traceparent Content-Type z a"
	if got := strings.Join(names, " "); got != want {
		t.Errorf("headers\n got %s\nwant %s", got, want)
	}
}

func TestMsgIDAndPositionContainTheSource(t *testing.T) {
	m := fill(t, newRoute(t, outbox, "o.{event_type}"), order(), nil)
	if want := "app/public.outbox/3f9c"; m.ID != want || header(m, event.HeaderMsgID) != want {
		t.Errorf("id %q, header %q; want %q", m.ID, header(m, event.HeaderMsgID), want)
	}
	if got, want := header(m, event.HeaderPosition), "app/00000001-00000016B374D848-00000002"; got != want {
		t.Errorf("position %q, want %q", got, want)
	}
}

func TestHeadersOfTheRowAreAdded(t *testing.T) {
	r := newRoute(t, outbox, "o.{event_type}")
	for _, c := range []struct{ headers, name, want string }{
		{`{"tenant":"blue"}`, "tenant", "blue"},
		{" { \"a\" : \"1\" ,\n\t\"tenant\" : \"\" } ", "tenant", ""},
		{`{"tenant":"a\\b\"cä\u00e4\r\n%"}`, "tenant", `a\b"cää%0D%0A%25`},
		{`{"t\u0065nant":"x"}`, "tenant", "x"},
		{`{"tenant":"x","Tenant":"y"}`, "Tenant", "y"},
		{`{"content-type":"text/csv"}`, event.HeaderContentType, "text/csv"},
		{`{"traceparent":"00-1-2-01"}`, event.HeaderTraceparent, "00-1-2-01"},
		{`{"natsy":"x","cell":"y"}`, "cell", "y"},
		{`{"a": 12345678901234567890.50 }`, "a", "12345678901234567890.50"},
		{`{"a":true,"b":"null"}`, "b", "null"},
		{`{"a":{"b": ["}\",", 1]},"c":false}`, "a", `{"b": ["}\",", 1]}`},
		{`{"a":[{}],"c":false}`, "c", "false"},
		{`{"X-Message-Stamp-App\\Stamp":"[{}]"}`, "X-Message-Stamp-App%5CStamp", "[{}]"},
		{`{"Content-Type":"application\/xml"}`, event.HeaderContentType, "application/xml"},
		{`{"Content-Type":null,"no name":null}`, event.HeaderContentType, "application/json"},
		{` [ ] `, event.HeaderContentType, "application/json"},
		{`{}`, event.HeaderContentType, "application/json"},
		{`null`, event.HeaderContentType, "application/json"},
		{``, event.HeaderContentType, "application/json"},
	} {
		ev := order()
		ev.Headers = []byte(c.headers)
		if got := header(fill(t, r, ev, nil), c.name); got != c.want {
			t.Errorf("%s: %s is %q, want %q", c.headers, c.name, got, c.want)
		}
	}
}

func TestReservedOrInvalidHeadersArePoison(t *testing.T) {
	mapped := *outbox
	mapped.Columns.Headers = "meta"
	for _, c := range []struct{ headers, reason string }{
		{`{"Nats-Rollup":"all"}`, `"Nats-Rollup" is not allowed: names that begin with Nats- or Tidegate- are reserved`},
		{`{"a":"1","nATS-Msg-Id":"x"}`, `"nATS-Msg-Id" is not allowed`},
		{`{"tidegate-id":"x"}`, `"tidegate-id" is not allowed`},
		{`{"N\u0061ts-Rollup":"sub"}`, `"Nats-Rollup" is not allowed`},
		{`{"a b":"x"}`, `"a b" is not a valid header name`},
		{`{"a:b":"x"}`, `"a:b" is not a valid header name`},
		{`{"":"x"}`, `"" is not a valid header name`},
		{`{"ä":"x"}`, `"ä" is not a valid header name`},
		{`{"a\r\nNats-Rollup":"x"}`, `"a\r\nNats-Rollup" is not a valid header name`},
		{`{"Nats-TTL":1}`, `"Nats-TTL" is not allowed`},
		{`{"Nats-TTL":` + strings.Repeat("[", 10_001) + strings.Repeat("]", 10_001) + `}`, `"Nats-TTL" is not allowed`}, // it is read at any depth
		{`[]x`, "not a JSON object"},
		{`{"a":"1","b":"2","a":"3"}`, `"a" occurs twice`},
		{`["a"]`, "not a JSON object"},
		{`"a"`, "not a JSON object"},
		{`{"a":"1"`, "not a JSON object"},
		{`{"a":"` + strings.Repeat("x", 65536) + `"}`, "longer than 65535 bytes"},
	} {
		for column, table := range map[string]*event.Table{"headers": outbox, "meta": &mapped} {
			ev := order()
			ev.Headers = []byte(c.headers)
			var m event.Message
			err := newRoute(t, table, "o.{event_type}").Fill(&m, ev, nil)
			var poison *event.PoisonError
			if !errors.As(err, &poison) || poison.Column != column || !strings.HasPrefix(poison.Reason, c.reason) {
				t.Errorf("%.60s: error %v, want column %s: %s", c.headers, err, column, c.reason)
			}
			if m.Subject != "" || len(m.Headers) != 0 {
				t.Errorf("%.60s: message %+v", c.headers, m)
			}
		}
	}
}

func FuzzRowHeaders(f *testing.F) {
	f.Add([]byte(`{"tenant":"blue","content-type":"x/y"}`))
	f.Add([]byte(`{"a\u0000":"\n%","Nats-Rollup":"all"}`))
	f.Add([]byte(`null`))
	f.Add([]byte(`{"a":[1,{"b":"]"}],"c":null,"d":-1e3}`))
	f.Fuzz(func(t *testing.T, headers []byte) {
		ev := order()
		ev.Headers = headers
		var m event.Message
		if newRoute(t, outbox, "o.{event_type}").Fill(&m, ev, nil) != nil {
			return
		}
		seen := map[string]bool{}
		for i, h := range m.Headers {
			own := strings.HasPrefix(h.Name, "Nats-") || strings.HasPrefix(h.Name, "Tidegate-")
			if h.Name == "" || strings.ContainsAny(h.Name, "\r\n: ") || strings.ContainsAny(h.Value, "\r\n\x00") || own && i > 7 || seen[h.Name] {
				t.Fatalf("%q: header %d is %q: %q", headers, i, h.Name, h.Value)
			}
			seen[h.Name] = true
		}
	})
}
