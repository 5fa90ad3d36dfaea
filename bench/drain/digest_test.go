package main

import (
	"testing"

	"github.com/nats-io/nats.go"
)

func TestTheDigestIgnoresOnlyTheOrderOfMessages(t *testing.T) {
	a, b := &nats.Msg{Subject: "a", Data: []byte("1")}, &nats.Msg{Subject: "b", Data: []byte("2")}
	want := digestOf([]*nats.Msg{a, b})
	if got := digestOf([]*nats.Msg{b, a}); got != want {
		t.Errorf("another order has the digest %s, want %s", got, want)
	}
	for _, other := range []*nats.Msg{a, {Subject: "c", Data: b.Data}, {Subject: b.Subject, Data: []byte("3")}} {
		if digestOf([]*nats.Msg{a, other}) == want {
			t.Errorf("%s %s has the same digest", other.Subject, other.Data)
		}
	}
}
