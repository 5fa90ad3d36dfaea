package liveness

import (
	"context"
	"errors"
	"testing"

	"github.com/nats-io/nats.go"
)

func TestEveryDisconnectionIsNoticedAfterTheLinkIsBack(t *testing.T) {
	l := NewLink()
	for i, drop := range []func(){func() { l.Lost(nil) }, func() { l.Lost(nats.ErrTimeout) }, func() { l.Closed(nats.ErrAuthorization) }} {
		drop()
		if l.State().Up || len(l.Changed) == 0 {
			t.Fatalf("disconnection %d is not announced: %+v", i, l.State())
		}

		l.Back()
		<-l.Changed
		if got := l.State(); !got.Up || got.Reconnecting || got.Drops != uint64(i+1) {
			t.Errorf("after disconnection %d: %+v", i, got)
		}
	}
}

func TestOnlyTheDenialOfAnOptionalRequestLeavesTheLinkUsable(t *testing.T) {
	for refusal, usable := range map[error]bool{nats.ErrPermissionViolation: true, nats.ErrAuthorization: false} {
		l := NewLink()
		err := l.Ask(t.Context(), func(ctx context.Context) error {
			l.Refused(refusal)
			return ctx.Err()
		})
		if errors.Is(err, refusal) != usable || (l.State().Fatal == nil) != usable {
			t.Errorf("%v: the request returns %v, and the link is %+v", refusal, err, l.State())
		}

		l.Refused(refusal)
		l.Back()
		if l.State().Fatal == nil {
			t.Errorf("%v after the request is not reported", refusal)
		}

		l.Closed(refusal)
		if l.State().Fatal != nil {
			t.Errorf("%v also counts for the next connection", refusal)
		}
	}
}
