package testkit

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// AwaitForgottenIDs waits until a stream with one replica no longer recognizes the ids of its messages. From then on, only the bridge can
// prevent duplicates.
func AwaitForgottenIDs(t testing.TB, js jetstream.JetStream, name string) {
	t.Helper()
	stream, err := js.Stream(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	info := stream.CachedInfo()
	if info.State.LastSeq == 0 {
		return
	}

	newest, err := stream.GetMsg(t.Context(), info.State.LastSeq)
	if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
		t.Fatal(err)
	}
	began := time.Now()
	Eventually(t, time.Minute, func() bool {
		if newest == nil || newest.Header.Get(jetstream.MsgIDHeader) == "" { // there is no id to ask for
			return time.Since(began) > 3*info.Config.Duplicates
		}
		return isForgotten(t, js, newest)
	}, "stream %s has forgotten its ids", name)
}

// isForgotten sends the id of a message again, with a condition that cannot hold. The server looks for a duplicate first, and stores
// nothing in either case.
func isForgotten(t testing.TB, js jetstream.JetStream, m *jetstream.RawStreamMsg) bool {
	t.Helper()
	const wrongLastID = 10070
	_, err := js.Publish(t.Context(), m.Subject, nil, jetstream.WithMsgID(m.Header.Get(jetstream.MsgIDHeader)), jetstream.WithExpectLastMsgID("none"))
	if refusal, ok := errors.AsType[*jetstream.APIError](err); ok && refusal.ErrorCode == wrongLastID {
		return true
	}
	if err != nil {
		t.Fatalf("ask for the id of message %d: %v", m.Sequence, err)
	}
	return false
}
