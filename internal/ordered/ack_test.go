package ordered

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/publish"
)

func TestAckIsParsedInEveryServerFormat(t *testing.T) {
	for _, c := range []struct {
		data string
		want pubAck
		fast bool
	}{
		{`{"stream":"S","seq":1}`, pubAck{[]byte("S"), 1, false, 0, nil}, true},
		{`{"stream":"S", "seq":22}`, pubAck{[]byte("S"), 22, false, 0, nil}, true},
		{`{"stream":"S","domain":"hub", "seq":3,"duplicate": true}`, pubAck{[]byte("S"), 3, true, 0, []byte("hub")}, true},
		{" {\n\t\"duplicate\" : false ,\r \"seq\" : 18446744073709551615 , \"stream\" : \"a b\" } ", pubAck{[]byte("a b"), 1<<64 - 1, false, 0, nil}, true},
		{`{"type":"x","stream":"S","seq":4,"duplicate":true}`, pubAck{[]byte("S"), 4, true, 0, nil}, false},
		{`{"type":"x","stream":"S","seq":4}`, pubAck{[]byte("S"), 4, false, 0, nil}, false},
		{`{"stream":"S\u0041","seq":5}`, pubAck{[]byte("SA"), 5, false, 0, nil}, false},
		{`{"stream":"S","seq":6,"batch":"b","count":2}`, pubAck{[]byte("S"), 6, false, 2, nil}, true},
	} {
		got, err := readAck(&nats.Msg{Data: []byte(c.data)})
		if err != nil || string(got.stream) != string(c.want.stream) || got.seq != c.want.seq || got.duplicate != c.want.duplicate {
			t.Errorf("%s: %+v, %v", c.data, got, err)
		}
		if _, fast := parseAck([]byte(c.data)); fast != c.fast {
			t.Errorf("%s: without encoding/json %v", c.data, fast)
		}
	}
}

func TestErrorReplyIsParsed(t *testing.T) {
	_, err := readAck(&nats.Msg{Data: []byte(streamFull)})
	var refused *publish.AckError
	if !errors.As(err, &refused) || refused.Code != 503 || refused.ErrCode != 10077 || refused.Description != "maximum messages exceeded" {
		t.Errorf("refusal: %v", err)
	}
	if _, err := readAck(&nats.Msg{Header: nats.Header{"Status": {"503"}}}); !errors.Is(err, nats.ErrNoResponders) {
		t.Errorf("no responders: %v", err)
	}
	for _, data := range []string{``, `{`, `[]`, `{}`, `{"stream":"S"}`, `{"seq":1}`, `{"stream":"","seq":1}`, `{"stream":"S","seq":0}`, `+OK`} {
		if got, err := readAck(&nats.Msg{Data: []byte(data)}); !errors.Is(err, publish.ErrNotAck) {
			t.Errorf("%q: %+v, %v", data, got, err)
		}
	}
}

func TestReadingAnAckAllocatesNothing(t *testing.T) {
	m := &nats.Msg{Data: []byte(`{"stream":"OUTBOX", "seq":1234567, "duplicate":true}`)}
	allocs := testing.AllocsPerRun(1000, func() {
		if _, err := readAck(m); err != nil {
			t.Fatal(err)
		}
	})
	if allocs > 0 {
		t.Fatalf("%v allocations", allocs)
	}
}

// FuzzAck checks that parseAck reads any valid JSON that it accepts as encoding/json does.
func FuzzAck(f *testing.F) {
	for _, s := range []string{
		`{"stream":"S","seq":1}`, `{"stream":"S","seq":1,"duplicate":true,"domain":"d"}`, streamFull,
		`{"seq":01,"stream":"S"}`, `{"stream":"S","seq":1,}`, `{"stream":"S","seq":1}{`, `{"stream":"S","seq":1.5}`,
		"{\"stream\":\"\x8e\",\"seq\":1}", `{"stream":"S","seq":1,"count":9223372036854775808}`,
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		got, ok := parseAck(data)
		if !ok || !json.Valid(data) {
			return
		}
		want, err := decodeAck(data)
		if err != nil || string(got.stream) != string(want.stream) || got.seq != want.seq || got.duplicate != want.duplicate {
			t.Fatalf("%q: %+v, by encoding/json %+v, %v", data, got, want, err)
		}
	})
}
