package inbox

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// growingStream gets a message just before its state is read.
type growingStream struct {
	jetstream.Stream
	js jetstream.JetStream
}

func (s growingStream) Info(ctx context.Context, options ...jetstream.StreamInfoOpt) (*jetstream.StreamInfo, error) {
	if _, err := s.js.Publish(ctx, "S", nil); err != nil {
		return nil, err
	}
	return s.Stream.Info(ctx, options...)
}

func TestRestoreIsNoticedWhileTheStreamGrows(t *testing.T) {
	t.Parallel()
	server := testkit.NATS(t)
	js := server.JetStream(t)
	s := &session{Consumer: &Consumer{js: js}, stream: growingStream{server.Stream(t, jetstream.StreamConfig{Name: "S"}), js}}
	if same, err := s.unchanged(t.Context(), s.stream, streamPlace{seq: 1, stored: 1}); same || err != nil {
		t.Errorf("unchanged = %v, %v, although the sequence has another message", same, err)
	}
}
