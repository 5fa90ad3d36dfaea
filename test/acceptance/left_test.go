package acceptance_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const moveToMunich = `BEGIN; UPDATE features SET geom = '` + munich + `', version = 2;
	INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES ('1', 2, 'moved'); COMMIT`

// startInBerlin starts a bridge that takes previous places from the WAL, and waits until it has published a feature.
func startInBerlin(t *testing.T) (*system, *testkit.Process) {
	t.Helper()
	s := featureSystem(t)
	s.config = strings.Replace(s.config, "kind: feature", "kind: feature\n    geometry: wal", 1)
	s.grant(t, nil)
	testkit.Exec(t, s.url, "ALTER TABLE features REPLICA IDENTITY FULL")
	p := s.start(t)
	s.createFeature(t, "1", "'"+berlin+"'")
	s.awaitMessages(t, 1)
	return s, p
}

func TestExplainFollowsLeftToTheConsumerOfTheOldArea(t *testing.T) {
	t.Parallel()
	s, _ := startInBerlin(t)
	town := jetstream.ConsumerConfig{Durable: "town", FilterSubject: "geo.*.*.*." + berlinTokens}
	if _, err := s.js.CreateConsumer(t.Context(), "GEO", town); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, s.url, moveToMunich)
	s.awaitMessages(t, 3)

	for _, arg := range []string{s.featureIDs(t)[1], "--aggregate=features/1"} {
		s.wantOutput(t, "moved."+berlinTokens+", action left", "explain", arg)
		s.wantOutput(t, "the left message (sequence 2): not delivered yet", "explain", arg)
	}
}

func TestPublishingFromTheTableSaysThatLeftIsNotSent(t *testing.T) {
	t.Parallel()
	const caveat = "its old area gets no left message"
	s, p := startInBerlin(t)
	stop(t, p)
	for _, args := range [][]string{{"recover", "--yes"}, {"replay"}} {
		testkit.Exec(t, s.url, moveToMunich)
		testkit.Eventually(t, time.Minute, func() bool {
			return len(s.query(t, "SELECT pg_drop_replication_slot(slot_name)::text FROM pg_replication_slots WHERE database = current_database() AND NOT active")) > 0
		}, "the slot is dropped")
		s.wantOutput(t, caveat, args...)
	}

	s.start(t)
	stream, err := s.js.Stream(t.Context(), "GEO")
	if err != nil {
		t.Fatal(err)
	}
	if err := stream.DeleteMsg(t.Context(), 2); err != nil {
		t.Fatal(err)
	}
	s.wantOutput(t, caveat, "verify", "--repair")
	if output := s.succeed(t, nil, "verify", "--repair"); contains(output, caveat) {
		t.Errorf("a repair that publishes nothing has the caveat: %s", output)
	}
	s.wantOutput(t, caveat, "replay", "--redeliver", "--all")
}
