package publish

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func TestReadEndsWhereTheLoopStops(t *testing.T) {
	c := connect(t, startServer(t, nil))
	for name, retention := range map[string]jetstream.RetentionPolicy{"log": jetstream.LimitsPolicy, "queue": jetstream.WorkQueuePolicy} {
		_, err := c.JetStream().CreateStream(testContext(t), jetstream.StreamConfig{Name: name, Subjects: []string{name}, Retention: retention})
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			putForeign(t, c, name)
		}
		var read []uint64
		for m, err := range ensure(t, c, StreamConfig{Name: name}, name).Read(testContext(t), 0, 3) {
			if err != nil {
				t.Fatal(err)
			}
			if read = append(read, m.Seq); m.Seq == 2 {
				break
			}
		}
		if fmt.Sprint(read) != "[1 2]" {
			t.Errorf("%s: read %v", name, read)
		}
	}
}

func TestReadWithRetryContinuesAfterAnInterruption(t *testing.T) {
	server := startServer(t, nil)
	c := connect(t, server)
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	const rows = tailBatch + 500
	fill(t, c, s, rows)
	read := uint64(0)
	for m, err := range s.ReadWithRetry(testContext(t), 0, rows) {
		if err != nil {
			t.Fatal(err)
		}
		if read++; m.Seq != read {
			t.Fatalf("sequence %d came after %d", m.Seq, read-1)
		}
		if read == 10 {
			server.Stop()
			server.Restart()
		}
	}
	if read != rows {
		t.Fatalf("%d of %d read", read, rows)
	}
}

// Consumers of nats.go take a message without data and with a header "Status" for an answer of the server.
func TestMessagesWithAStatusHeaderAreRead(t *testing.T) {
	c := connect(t, startServer(t, nil))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x")
	statuses := []string{"paid", "100", "404", "408", "409", "503", "404"}
	for i, status := range statuses {
		m := &nats.Msg{Subject: "x", Header: nats.Header{"Status": {status}}}
		if i%2 == 1 {
			m.Data = []byte("{}")
		}
		if _, err := c.JetStream().PublishMsg(testContext(t), m); err != nil {
			t.Fatal(err)
		}
	}
	var read []string
	for m, err := range s.Read(testContext(t), 0, uint64(len(statuses))) {
		if err != nil {
			t.Fatal(err)
		}
		read = append(read, m.Header.Get("Status"))
	}
	if !slices.Equal(read, statuses) {
		t.Errorf("read %q, want %q", read, statuses)
	}
}

func TestReadWithRetryEndsForACommandThatOnlyLooks(t *testing.T) {
	server := startServer(t, nil)
	c := connectWith(t, Config{Name: "test", URL: server.URL(), Patience: time.Millisecond}, Hooks{})
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	fill(t, c, s, 1)
	server.Stop()

	ctx := testContext(t)
	var last error
	for _, err := range s.ReadWithRetry(ctx, 0, 1) {
		last = err
	}
	if last == nil || ctx.Err() != nil || !strings.Contains(last.Error(), "wait for NATS") {
		t.Errorf("the read has ended with %v, and its context with %v", last, ctx.Err())
	}
}

func TestEveryRangeOfAStreamWithHolesIsRead(t *testing.T) {
	c, ctx := connect(t, startServer(t, nil)), testContext(t)
	for name, retention := range map[string]jetstream.RetentionPolicy{"log": jetstream.LimitsPolicy, "queue": jetstream.WorkQueuePolicy} {
		handle := must(c.js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".*"}, Retention: retention}))
		var kept []uint64
		for _, subject := range "-abc---acab--" {
			seq := putForeign(t, c, name+"."+string(subject))
			if subject != '-' {
				kept = append(kept, seq)
			} else if err := handle.DeleteMsg(ctx, seq); err != nil {
				t.Fatal(err)
			}
		}

		s := ensure(t, c, StreamConfig{Name: name}, name+".a")
		for _, written := range [][]string{nil, {name + ".b", name + ".c"}} {
			s.ReadOnly(written)
			for _, span := range [][2]uint64{{0, 13}, {0, 6}, {2, 9}, {4, 7}, {10, 12}, {11, 13}} {
				var got []uint64
				for m, err := range s.Read(ctx, span[0], span[1]) {
					got = append(got, must(m, err).Seq)
				}
				want := slices.DeleteFunc(slices.Clone(kept), func(seq uint64) bool { return seq <= span[0] || seq > span[1] })
				if !slices.Equal(got, want) {
					t.Errorf("%s, subjects %v, range %v: read %v, want %v", name, written, span, got, want)
				}
			}
		}

		for i, seq := range kept[1:] {
			if got := must(s.LastBefore(ctx, must(s.get(ctx, seq)).At, 13)); got != kept[i] {
				t.Errorf("%s: message %d is the last before %d, want %d", name, got, seq, kept[i])
			}
		}
	}
}
