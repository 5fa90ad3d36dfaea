package remove

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// createStream replaces the stream app by an empty one.
func (s *scene) createStream(subjects ...string) jetstream.Stream {
	s.Helper()
	if err := s.js.DeleteStream(s.Context(), "app"); !errors.Is(err, jetstream.ErrStreamNotFound) {
		s.must(err)
	}
	stream, err := s.js.CreateStream(s.Context(), jetstream.StreamConfig{Name: "app", Subjects: subjects, Storage: jetstream.MemoryStorage})
	s.must(err)
	return stream
}

func TestAStreamIsDeletedOnlyIfNoOtherWriterIsKnown(t *testing.T) {
	s := newScene(t)
	s.exec(inbox.Schema)
	s.exec("INSERT INTO tidegate_inbox.reader (consumer, stream, seq, seen, subjects) VALUES ('c', 'app@earlier', 0, 0, '')")
	store := func(ids ...string) {
		for _, id := range ids {
			_, err := s.js.Publish(t.Context(), "app.order", nil, jetstream.WithMsgID(id))
			s.must(err)
		}
	}
	// want checks a removal with --stream app, and a reset. It then restores an empty stream without other writers.
	want := func(when, removal, reset string, edits ...string) {
		t.Helper()
		r := s.blank(edits...)
		r.streams = []string{"app"}
		s.want(when, removal, r, r.checkNamedStreams, r.readOwner, r.planStreams)
		r = s.blankReset(edits...)
		s.want(when+", in a reset", reset, r, r.readOwner, r.planStreams)

		s.createStream("app.*")
		bucket, err := s.js.Stream(t.Context(), publish.ParkedStream)
		s.must(err)
		s.must(bucket.Purge(t.Context()))
	}
	const stays, withInbox = "nothing; risks: 0", "stream app, the inbox rows of consumer c; risks: "

	s.put(parking.StreamRecordKey("other", "app"), "{}")
	want("a missing stream of another poller", stays, stays)
	want("an empty stream", "stream app; risks: 0", withInbox+"1")
	want("create: false", refused, stays, "create: true", "create: false")

	store("app/1", "app/2")
	want("the source's messages", "stream app; risks: 1", withInbox+"2")
	store("app_2/1", "app/2")
	want("the first message is a neighbour's", refused, stays)
	store("app/1", "")
	want("the last message has no id", refused, stays)

	_, err := s.js.CreateConsumer(t.Context(), "app", jetstream.ConsumerConfig{Durable: "billing"})
	s.must(err)
	want("a consumer", "stream app; risks: 0", withInbox+"2")
	s.createStream("app.*", "orders.*")
	want("another subject", "stream app; risks: 1", stays)
	_, err = s.js.UpdateStream(t.Context(), jetstream.StreamConfig{
		Name: "app", Subjects: []string{"app.*"}, Storage: jetstream.MemoryStorage, Sources: []*jetstream.StreamSource{{Name: "orders"}},
	})
	s.must(err)
	want("it copies another stream", refused, stays)

	s.put(parking.StreamRecordKey("other", "app"), "{}")
	want("another source polls into it", refused, stays)
	s.put(parking.IDsKey("other", "public.t"), `{"stream": "app"}`)
	want("another source has yet to publish to it", refused, stays)
	s.put(parking.IDsKey("other", "public.t"), "damaged")
	want("another source's record cannot be read", refused, stays)
	s.put(parking.IDsKey("other", "public.t"), `{"stream": "orders"}`)
	s.put(parking.IDsKey("app", "public.app"), `{"stream": "app"}`)
	s.put(parking.StreamRecordKey("app", "app"), "{}")
	want("no record of another source names it", "stream app; risks: 0", withInbox+"1")

	r := s.blankReset()
	r.grants = &publish.Grants{}
	r.grants.Publish.Deny = []string{"$JS.API.STREAM.DELETE.*"}
	s.want("the NATS user may not delete it", "you: stream app; risks: 0", r, r.planStreams)

	_, err = s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "unused", Subjects: []string{"unused"}, Storage: jetstream.MemoryStorage})
	s.must(err)
	s.saveCheckpoint("other", func(cp *publish.Checkpoint) { cp.Streams = map[string]publish.Mark{"app": {}} })
	want("another source's checkpoint names it", refused, stays)

	r = s.blank()
	r.streams = []string{"unused"}
	s.want("the configuration lacks the named stream", refused, r, r.checkNamedStreams)
}

func TestAResetEmptiesOnlyTheInboxesOfItsStream(t *testing.T) {
	s := newScene(t)
	info := s.createStream("app.*").CachedInfo()
	s.exec(inbox.Schema)
	s.exec(strings.ReplaceAll(`SET search_path = tidegate_inbox;
		CREATE TEMP TABLE given (consumer, stream, msg_id) AS VALUES
			('present', 'app@CREATED', 'app/1'), ('present_mixed', 'app@CREATED', 'other/1'),
			('earlier', 'app@2020', 'app/1'), ('earlier_hashed', 'app@2020', 'sha256:1'), ('earlier_mixed', 'app@2020', 'app_2/1'),
			('longer', 'app_2@CREATED', 'app/1'), ('shorter', 'ap@CREATED', 'app/1'), ('with_at', 'app@2@CREATED', 'app/1');
		INSERT INTO reader (consumer, stream, seq, seen, subjects) SELECT consumer, stream, 0, 0, '' FROM given;
		INSERT INTO processed SELECT consumer, msg_id FROM given;
		INSERT INTO active SELECT consumer, gen_random_uuid(), now() FROM given;
		INSERT INTO sharing SELECT consumer, gen_random_uuid(), '{}' FROM given;
		INSERT INTO version SELECT consumer, 'a', 1 FROM given;
		INSERT INTO parked (consumer, aggregate, msg_id, subject, headers) SELECT consumer, 'a', msg_id, 's', '{}' FROM given;
		UPDATE reader SET beat = now() + interval '30 min' WHERE consumer IN ('present', 'longer', 'earlier_mixed')`,
		"CREATED", info.Created.UTC().Format(time.RFC3339Nano)))

	r := s.blankReset()
	s.want("a consumer of the stream runs", refused, r, r.planStreams)

	s.exec("UPDATE reader SET beat = '-infinity' WHERE consumer = 'present'")
	r = s.blankReset()
	s.must(r.planInboxes(t.Context(), "app", info))
	if len(r.Risks) != len(r.Steps) {
		t.Errorf("%d inboxes are emptied, with the risks %q", len(r.Steps), r.Risks)
	}
	for _, step := range r.Steps {
		s.must(step.run(t.Context(), slotlock.None))
	}
	for _, table := range []string{"reader", "processed", "active", "sharing", "version", "parked"} {
		if got, want := s.list("SELECT consumer FROM "+table), "earlier_mixed longer shorter with_at"; got != want {
			t.Errorf("%s has the rows of %q, want %q", table, got, want)
		}
	}
}
