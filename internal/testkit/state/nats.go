package state

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func ofNATS(t testing.TB, js jetstream.JetStream) (lines []string) {
	t.Helper()
	streams := js.ListStreams(t.Context())
	for info := range streams.Info() {
		config, err := json.Marshal(info.Config)
		if err != nil {
			t.Fatal(err)
		}
		name, s := info.Config.Name, info.State
		lines = append(lines,
			fmt.Sprintf("stream %s created %s: %s", name, info.Created, config),
			fmt.Sprintf("stream %s has %d messages, sequences %d to %d", name, s.Msgs, s.FirstSeq, s.LastSeq))
		stream, err := js.Stream(t.Context(), name)
		if err != nil {
			t.Fatalf("open stream %s: %v", name, err)
		}
		lines = append(lines, durables(t, stream)...)
		if strings.HasPrefix(name, "KV_") {
			lines = append(lines, messages(t, stream)...)
		}
	}
	if err := streams.Err(); err != nil {
		t.Fatalf("list streams: %v", err)
	}
	return lines
}

// durables leaves out ephemeral consumers: a reader makes them, and the server removes them by itself.
func durables(t testing.TB, stream jetstream.Stream) (lines []string) {
	t.Helper()
	consumers := stream.ListConsumers(t.Context())
	for c := range consumers.Info() {
		if c.Config.Durable != "" {
			lines = append(lines, fmt.Sprintf("consumer %s of %s acknowledged %d", c.Name, c.Stream, c.AckFloor.Stream))
		}
	}
	if err := consumers.Err(); err != nil {
		t.Fatalf("list consumers: %v", err)
	}
	return lines
}

func messages(t testing.TB, stream jetstream.Stream) (lines []string) {
	t.Helper()
	for seq := uint64(1); ; {
		m, err := stream.GetMsg(t.Context(), seq, jetstream.WithGetMsgSubject(">"))
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			return lines
		}
		if err != nil {
			t.Fatalf("read %s from sequence %d: %v", stream.CachedInfo().Config.Name, seq, err)
		}
		lines = append(lines, fmt.Sprintf("key %s revision %d: %q", m.Subject, m.Sequence, m.Data))
		seq = m.Sequence + 1
	}
}
