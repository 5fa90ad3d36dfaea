package consumers

import (
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// inboxesOfAllKinds is a format for the id of the stream. A beat in the near future keeps an inbox running.
const inboxesOfAllKinds = `
INSERT INTO tidegate_inbox.reader (consumer, stream, seq, seen, stored, subjects, beat)
SELECT name, '%s', seq, seen, stored, subjects, now() + beat::interval FROM (VALUES
	('current',  6, 6, 0, '', '30 min'),
	('ahead',    2, 2, 0, '', '30 min'),
	('stopped',  4, 4, 0, '', '-1 min'),
	('lost',     1, 1, 0, '', '30 min'),
	('filtered', 0, 0, 0, 'outbox.order.* outbox.user.*', '30 min'),
	('quiet',    1, 6, 0, 'outbox.order.1', '30 min'),
	('failing',  6, 6, 0, '', '30 min'),
	('noted',    6, 6, 0, '', '30 min'),
	('twice',    1, 1, 0, '', '30 min'),
	('skipped',  6, 6, 0, '', '30 min'),
	('rivalled', 6, 6, 0, '', '30 min'),
	('misspelt', 6, 6, 0, 'outbox.orders.*', '30 min'),
	('astray',   6, 6, 0, 'elsewhere.*', '30 min'),
	('beyond',   7, 7, 0, '', '30 min'),
	('restored', 6, 6, 1, '', '-1 min'),
	('foreign',  6, 6, 0, '', '30 min')) AS r (name, seq, seen, stored, subjects, beat);
UPDATE tidegate_inbox.reader SET stream = 'OUTBOX@2000-01-01T00:00:00Z' WHERE consumer = 'foreign';
INSERT INTO tidegate_inbox.processed VALUES ('ahead', '5'), ('failing', '5'), ('failing', '6');
INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers, error)
	VALUES ('failing', 'a', '5', '', '{}', 'no'), ('failing', 'a', '6', '', '{}', NULL);
INSERT INTO tidegate_inbox.version SELECT name, note, coalesce(value, extract(epoch FROM now()) + 1800) FROM (VALUES
	('noted', 'note lost', 7), ('noted', 'note lost_at', NULL), ('twice', 'note lost', 7), ('twice', 'note lost_at', NULL),
	('current', 'note lost_at', 1), ('skipped', 'note skipped_at', NULL), ('rivalled', 'note rival_at', NULL)) AS n (name, note, value)`

// readerOfAllKinds returns a Reader of a stream that has the messages 3 to 6 left. The odd ones are about users, the others about orders.
func readerOfAllKinds(t *testing.T) (*Reader, *publish.Conn) {
	t.Helper()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	conn := connectToNewServer(t)
	stream, err := conn.JetStream().CreateStream(t.Context(), jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}})
	must(stream, err)
	for seq := 1; seq <= 6; seq++ {
		subject := fmt.Sprintf("outbox.%s.%d", []string{"order", "user"}[seq%2], seq)
		must(conn.JetStream().Publish(t.Context(), subject, nil, jetstream.WithMsgID(fmt.Sprint(seq))))
	}
	must(nil, stream.Purge(t.Context(), jetstream.WithPurgeSequence(3)))
	must(stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "durable", FilterSubject: "outbox.order.*"}))

	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, inbox.Schema+fmt.Sprintf(inboxesOfAllKinds, "OUTBOX@"+stream.CachedInfo().Created.UTC().Format(time.RFC3339Nano)))
	cfg, _, err := config.Load(config.Options{Environ: []string{"TIDEGATE_POSTGRES_URL=" + url, "TIDEGATE_NATS_URL=" + conn.NATS().ConnectedUrl()}})
	must(cfg, err)
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	must(src, err)
	return &Reader{Source: src}, conn
}

func TestEachConsumerIsJudgedByItsOwnRecords(t *testing.T) {
	type state struct {
		level                   Level
		behind, oldest, dropped uint64
		fateOfFifth             string
	}
	want := map[string]state{
		"current":  {OK, 0, 0, 0, undecided},
		"ahead":    {OK, 3, 3, 0, Done},
		"stopped":  {Warn, 2, 5, 0, Waiting},
		"lost":     {Critical, 4, 3, 1, Waiting},
		"filtered": {Warn, 4, 3, 2, Waiting},
		"quiet":    {OK, 0, 0, 0, NotSubscribed},
		"failing":  {Warn, 1, 0, 0, Parked},
		"noted":    {Critical, 0, 0, 7, undecided},
		"twice":    {Critical, 4, 3, 8, Waiting},
		"skipped":  {Warn, 0, 0, 0, undecided},
		"rivalled": {Warn, 0, 0, 0, undecided},
		"misspelt": {Warn, 0, 0, 0, NotSubscribed},
		"astray":   {Warn, 0, 0, 0, NotSubscribed},
		"beyond":   {Unknown, 0, 0, 0, undecided},
		"restored": {Unknown, 0, 0, 0, undecided},
		"foreign":  {Unknown, 0, 0, 0, undecided},
		"durable":  {OK, 2, 4, 0, NotSubscribed},
	}
	r, conn := readerOfAllKinds(t)
	report := r.Read(t.Context(), conn)
	fates, _ := r.Follow(t.Context(), conn, "OUTBOX", []Event{{Subject: "outbox.user.5", ID: "5", Seq: 5}})
	if len(report.Consumers) != len(want) || report.Level != Critical || len(report.Unseen) > 0 {
		t.Fatalf("got %+v", report)
	}

	for _, c := range report.Consumers {
		fate := fates[0][slices.IndexFunc(fates[0], func(f Fate) bool { return f.Name == c.Name })]
		got := state{c.Level, 0, c.OldestSequence, c.Dropped, fate.State}
		if c.Behind != nil {
			got.behind = *c.Behind
		}
		if got != want[c.Name] {
			t.Errorf("%s: got %+v (%s), want %+v", c.Name, got, c.Problem, want[c.Name])
		}
	}
	if d := report.Digest(); d.InTrouble != 10 || len(d.Problems) != 10 || !d.Incomplete {
		t.Errorf("the digest is %+v", d)
	}
}
