package acceptance_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/area"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// These are the positions between which a feature moves.
const (
	berlin, munich  = "SRID=4326;POINT(13.405 52.525)", "SRID=4326;POINT(11.575 48.137)"
	berlinCell      = "881f1d4891fffff"
	berlinTokens    = "15.4.3.5.2.2.1.1.0"
	featureSubjects = "geo.{collection}.{feature_id}.{event_type}.{h3}"
)

// Subscribers of both areas receive a feature's move. The bridge is killed between the two messages, and restarted after the
// duplicate window.
func TestMoveReachesSubscribersOfBothAreasOnceDespiteAKill(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := featureSystem(t)
	p := s.start(t)
	s.createFeature(t, "1", "'"+berlin+"'")
	s.awaitMessages(t, 1)
	testkit.Exec(t, s.url, "ALTER TABLE feature_outbox ADD previous_routing_key text") // while the bridge runs
	s.limitMessages(t, 2)                                                              // for the first message of the move, but not for the second
	testkit.Exec(t, s.url, `BEGIN; UPDATE features SET geom = '`+munich+`', version = 2;
		INSERT INTO feature_outbox (feature_id, feature_version, event_type, previous_routing_key) VALUES ('1', 2, 'moved', '`+berlinCell+`'); COMMIT`)
	s.awaitMessages(t, 2)
	p.Kill(t)
	testkit.AwaitForgottenIDs(t, s.js, "GEO")
	s.limitMessages(t, -1)
	p = s.start(t)
	cell := s.awaitMove(t)
	s.wantOutput(t, berlinTokens+", where a message with action left is published first", "explain", s.featureIDs(t)[1])
	testkit.Exec(t, s.url, `BEGIN; DELETE FROM features;
		INSERT INTO feature_outbox (feature_id, feature_version, event_type, previous_routing_key) VALUES ('1', 3, 'retired', '`+cell+`'); COMMIT`)
	s.awaitMessages(t, 4)
	s.wantOutput(t, "3 messages", "verify")
	stored, bodies := s.featureEvents(t, p, 4)
	ids := s.featureIDs(t)
	for i, want := range []struct {
		action, msgID string
		inBerlin      bool
	}{{"created", ids[0], true}, {"left", ids[1] + ";left", true}, {"moved", ids[1], false}, {"retired", ids[2], false}} {
		wantMember(t, bodies[i], "action", `"`+want.action+`"`)
		if id := stored[i].Header.Get(event.HeaderMsgID); id != "app/public.feature_outbox/"+want.msgID {
			t.Errorf("%s has the id %s", want.action, id)
		}
		if strings.HasSuffix(stored[i].Subject, berlinTokens) != want.inBerlin {
			t.Errorf("%s is published to %s", want.action, stored[i].Subject)
		}
	}
	if got := s.receiveArea(t, 13.40, 52.52, 13.41, 52.53); !slices.Equal(got, []string{ids[0], ids[1] + ";left"}) {
		t.Errorf("a subscriber of the old place received %q", got)
	}
	if got := s.receiveArea(t, 11.57, 48.13, 11.58, 48.14); !slices.Equal(got, ids[1:]) {
		t.Errorf("a subscriber of the new place received %q", got)
	}
}

// The same for a row that was parked because one of its two messages was too large, and is published by a retry.
func TestRetriedMoveIsPublishedOnceDespiteAKill(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := featureSystem(t)
	s.grant(t, nil)
	testkit.Exec(t, s.url, "ALTER TABLE feature_outbox ADD previous_routing_key text")
	const small = 300
	if _, err := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "GEO", Subjects: []string{"geo.*.>"}, MaxMsgSize: small, Duplicates: 2 * time.Second}); err != nil {
		t.Fatal(err)
	}
	p := s.start(t)
	testkit.Exec(t, s.url, `INSERT INTO feature_outbox (feature_id, feature_version, event_type, routing_key, previous_routing_key)
		VALUES ('1', 2, 'moved', '8075fffffffffff', '`+berlinCell+`')`)
	s.awaitParked(t, 1)
	stop(t, p)
	s.awaitMessages(t, 0)
	s.updateStream(t, func(c *jetstream.StreamConfig) { c.MaxMsgSize = -1 })
	s.limitMessages(t, 1)
	p = s.start(t)
	s.wantOutput(t, "Asked to retry", "parked", "retry", "--all", "--timeout", "0")
	s.awaitMessages(t, 1)
	p.Kill(t)
	testkit.AwaitForgottenIDs(t, s.js, "GEO")
	s.limitMessages(t, -1)
	p = s.start(t)
	report := testkit.AllStored(t, 30*time.Second, s.url, s.nats, "GEO", audit.FeatureOutbox("app"))
	if report.Left != 1 || report.Late != 2 {
		t.Errorf("%v", report)
	}
	stop(t, p)
}

// The long event type is in the body of the event, but not in that of left. So a limit can refuse only the second message of a retry.
func TestRefusedRetryDoesNotRepeatLeft(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := featureSystem(t)
	p := s.start(t)
	s.updateStream(t, func(c *jetstream.StreamConfig) { c.MaxMsgSize = 300 })
	testkit.Exec(t, s.url, `ALTER TABLE feature_outbox ADD previous_routing_key text;
		INSERT INTO feature_outbox (feature_id, feature_version, event_type, routing_key, previous_routing_key)
		VALUES ('1', 2, repeat('x', 2000), '8075fffffffffff', '`+berlinCell+`')`)
	s.awaitParked(t, 1)
	retry := func(limit int32) {
		s.updateStream(t, func(c *jetstream.StreamConfig) { c.MaxMsgSize = limit })
		s.bin.Run(t, time.Minute, testkit.Call{Args: []string{"parked", "retry", "--all"}, Config: s.config})
	}
	retry(4000)
	s.awaitMessages(t, 1)
	testkit.AwaitForgottenIDs(t, s.js, "GEO")
	retry(-1)
	testkit.AllStored(t, time.Minute, s.url, s.nats, "GEO", audit.FeatureOutbox("app"))
	s.awaitMessages(t, 2)
	stop(t, p)
}

// The previous position is only available while the row's transaction is decoded, so it must be parked with the row.
func TestParkedMoveKeepsThePreviousPlaceFromTheWAL(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := featureSystem(t)
	s.config = strings.Replace(s.config, "kind: feature", "kind: feature\n    geometry: wal", 1)
	s.grant(t, nil)
	testkit.Exec(t, s.url, "ALTER TABLE features REPLICA IDENTITY FULL")
	p := s.start(t)
	s.createFeature(t, "1", "'"+berlin+"'")
	s.awaitMessages(t, 1)
	stop(t, p)
	s.updateStream(t, func(c *jetstream.StreamConfig) { c.MaxMsgSize = 300 })
	p = s.start(t)
	testkit.Exec(t, s.url, `BEGIN; UPDATE features SET geom = '`+munich+`', version = 2;
		INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES ('1', 2, 'moved'); COMMIT`)
	s.awaitParked(t, 1)
	stop(t, p)
	s.updateStream(t, func(c *jetstream.StreamConfig) { c.MaxMsgSize = -1 })
	p = s.start(t)
	s.wantOutput(t, "Asked to retry", "parked", "retry", "--all", "--timeout", "0")
	s.awaitMove(t)
	stored, bodies := s.featureEvents(t, p, 3)
	if wantMember(t, bodies[1], "action", `"left"`); !strings.HasSuffix(stored[1].Subject, berlinTokens) || strings.HasSuffix(stored[2].Subject, berlinTokens) {
		t.Errorf("the departure is published to %s, the move to %s", stored[1].Subject, stored[2].Subject)
	}
}

// wantOutput runs a command while the bridge runs, and checks that its output contains a text.
func (s *system) wantOutput(t *testing.T, want string, args ...string) {
	t.Helper()
	if code, output := s.bin.Run(t, time.Minute, testkit.Call{Args: args, Config: s.config}); code != 0 || !contains(output, want) {
		t.Errorf("%v exited with code %d, want 0 and %q: %s", args, code, want, output)
	}
}

// awaitMove waits for the move, and returns the cell to which it is published.
func (s *system) awaitMove(t *testing.T) (cell string) {
	t.Helper()
	testkit.Eventually(t, 30*time.Second, func() bool {
		all := s.readStream(t, "GEO")
		_, rest, found := strings.Cut(string(all[len(all)-1].Data), `"action":"moved"`)
		_, rest, _ = strings.Cut(rest, `"routing_key":"`)
		cell, _, _ = strings.Cut(rest, `"`)
		return found
	}, "the move is stored")
	return cell
}

// awaitMessages waits until the stream contains n messages.
func (s *system) awaitMessages(t *testing.T, n uint64) {
	t.Helper()
	testkit.Eventually(t, 30*time.Second, func() bool {
		st, err := s.js.Stream(t.Context(), "GEO")
		return err == nil && st.CachedInfo().State.Msgs == n
	}, "%d messages are stored", n)
}

// limitMessages makes the stream refuse new messages once it contains that many; -1 removes the limit.
func (s *system) limitMessages(t *testing.T, messages int64) {
	t.Helper()
	s.updateStream(t, func(c *jetstream.StreamConfig) { c.MaxMsgs, c.Discard = messages, jetstream.DiscardNew })
}

func (s *system) updateStream(t *testing.T, change func(*jetstream.StreamConfig)) {
	t.Helper()
	st, err := s.js.Stream(t.Context(), "GEO")
	if err != nil {
		t.Fatal(err)
	}
	c := st.CachedInfo().Config
	change(&c)
	if _, err := s.js.UpdateStream(t.Context(), c); err != nil {
		t.Fatal(err)
	}
}

// receiveArea returns the ids of the messages that a consumer of an area receives.
func (s *system) receiveArea(t *testing.T, west, south, east, north float64) (ids []string) {
	t.Helper()
	a, err := area.Box(west, south, east, north)
	if err != nil {
		t.Fatal(err)
	}
	cover, err := a.Cover(area.Options{Subject: featureSubjects, Resolution: 8})
	if err != nil {
		t.Fatal(err)
	}
	return s.receive(t, cover.Filters...)
}

// receive returns the ids of the messages that a consumer with these filters receives, without source and table.
func (s *system) receive(t *testing.T, filters ...string) (ids []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	consumer, err := s.js.CreateConsumer(ctx, "GEO", jetstream.ConsumerConfig{FilterSubjects: filters, AckPolicy: jetstream.AckNonePolicy})
	if err != nil {
		t.Fatal(err)
	}
	for waiting := consumer.CachedInfo().NumPending; waiting > 0; waiting-- {
		m, err := consumer.Next(jetstream.FetchMaxWait(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, strings.TrimPrefix(m.Headers().Get(event.HeaderMsgID), "app/public.feature_outbox/"))
	}
	return ids
}
