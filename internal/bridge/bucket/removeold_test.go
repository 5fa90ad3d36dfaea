package bucket

import (
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

var discard = slog.New(slog.DiscardHandler)

func TestOnlyObsoleteKeysAreRemovedFromTheBucket(t *testing.T) {
	t.Parallel()
	conn, err := publish.Connect(t.Context(), publish.Config{Name: "test", URL: testkit.NATS(t).URL()}, discard, publish.Hooks{})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	b := &instance.Resources{Source: &source.Source{Config: &config.Config{Source: config.Source{Name: "app"}}, Log: discard}, Config: &config.Config{Source: config.Source{Name: "app"}}, Log: discard, Conn: conn}
	if b.Bucket, err = conn.EnsureParkedBucket(t.Context(), 1, false, parking.Prefixes("app")...); err != nil {
		t.Fatal(err)
	}
	var seq uint64
	var requests []uint64 // revisions
	put := func(m *event.Message) {
		t.Helper()
		out := nats.NewMsg(m.Subject)
		out.Data = m.Body
		for _, h := range m.Headers {
			out.Header.Set(h.Name, h.Value)
		}
		ack, err := conn.JetStream().PublishMsg(t.Context(), out)
		if err != nil {
			t.Fatal(err)
		}
		seq = ack.Sequence
	}
	at := func(n uint32) event.Position { return event.Position{Timeline: 1, Commit: 100, Index: n} }
	row := func(name string, p event.Position, s parking.State, parts int) {
		t.Helper()
		r := parking.Row{Source: "app", Table: "public.outbox", Name: name, Position: p, State: parking.Parked}
		r.Content = parking.Content{Columns: []event.Column{{Name: "payload"}}, Values: decoder.Tuple{{Kind: decoder.ValueText, Data: []byte(strings.Repeat("x", 1500))}}}
		var m event.Message
		if parts > 0 { // of 1 KiB each
			for _, part := range r.Fill(&m, conn.PutSubject, 2<<10) {
				put(&part)
			}
		}
		r.State = s
		r.Fill(&m, conn.PutSubject, 1<<20)
		put(&m)
	}
	request := func(key string, done bool) {
		t.Helper()
		revision, err := conn.Put(t.Context(), key, []byte("{}"), 0)
		if err != nil {
			t.Fatal(err)
		}
		requests = append(requests, revision)
		var m event.Message
		(&parking.Answer{Done: done}).Fill(&m, "app", conn.PutSubject(parking.AnswerKey("app", revision)))
		put(&m)
	}
	row("released", at(1), parking.Released, 2)
	row("parked", at(2), parking.Parked, 2)
	row("discarded", at(3), parking.Discarded, 2)
	row("resent", at(9), parking.Released, 0) // after the checkpoint, so the slot sends the row again
	request("request.app.done", true)
	request("request.app.open", false)
	row("newest", at(4), parking.Parked, 2)

	saved := publish.Checkpoint{Position: at(5), Parked: publish.Parked{Upto: seq}}
	keys := func() string {
		t.Helper()
		kv, err := conn.JetStream().KeyValue(t.Context(), publish.ParkedBucket)
		if err != nil {
			t.Fatal(err)
		}
		keys, err := kv.Keys(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		slices.Sort(keys)
		names := strings.NewReplacer("app.", "", fmt.Sprint("answer.app.", requests[0]), "answer.done", fmt.Sprint("answer.app.", requests[1]), "answer.open")
		return names.Replace(strings.Join(keys, " "))
	}
	for _, tc := range []struct {
		after time.Duration
		want  string
	}{
		{50 * time.Minute, "answer.done answer.open answer.settled part.newest.0 part.newest.1 part.parked.0 part.parked.1 request.done request.open row.discarded row.newest row.parked row.resent"},
		{70 * time.Minute, "answer.open answer.settled part.newest.0 part.newest.1 part.parked.0 part.parked.1 request.open row.discarded row.newest row.parked row.resent"},
	} {
		if err := RemoveOld(t.Context(), b, &saved, time.Now().Add(tc.after)); err != nil {
			t.Fatal(err)
		}
		if got := keys(); got != tc.want {
			t.Errorf("after %s:\n%s, want\n%s", tc.after, got, tc.want)
		}
	}

	// Polling instances learn of a release from its entry.
	b.Source.Config.Source.Kind = "poll"
	row("polled", event.Position{}, parking.Released, 0)
	row("newest", at(4), parking.Parked, 0)
	for _, after := range []time.Duration{50 * time.Minute, 70 * time.Minute} {
		err := RemoveOld(t.Context(), b, Polled(), time.Now().Add(after))
		if stays := strings.Contains(keys(), "row.polled"); err != nil || stays != (after < time.Hour) {
			t.Errorf("%s after its release, a polled row stays: %t; error %v", after, stays, err)
		}
	}
	b.Source.Config.Source.Kind = ""

	// A part is stored before its row, and a row that cannot be read may still need its parts.
	put(&event.Message{Subject: conn.PutSubject("part.app.next.0")})
	wantKept := func(wantError bool) {
		t.Helper()
		before := keys()
		err := RemoveOld(t.Context(), b, &saved, time.Now())
		if after := keys(); (err != nil) != wantError || after != before {
			t.Errorf("got\n%s, want\n%s; error %v", after, before, err)
		}
	}
	wantKept(false)

	saved.Parked.Upto = math.MaxUint64
	row("next", at(4), "of a newer format", 0)
	wantKept(true)
	put(&event.Message{Subject: conn.PutSubject("row.app.next"), Body: []byte("damaged")})
	wantKept(true)
}
