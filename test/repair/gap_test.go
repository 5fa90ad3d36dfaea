package repair_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// streamHolds is how many messages the stream of a gapSystem keeps. Other messages push ours out, as time does with max_age.
const streamHolds = 100

// gapSystem is a system whose bridge has published ten rows.
type gapSystem struct {
	*testing.T
	*env.System
	bridge *testkit.Process
	others uint64 // messages that are not the bridge's
}

func newGapSystem(t *testing.T, retention jetstream.RetentionPolicy) *gapSystem {
	t.Helper()
	t.Parallel()
	s := &gapSystem{T: t, System: newWithLittleWAL(t, "")}
	stream := jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, MaxMsgs: streamHolds, Duplicates: 2 * time.Second}
	if stream.Retention = retention; retention != jetstream.LimitsPolicy {
		stream.MaxMsgs, stream.Discard = -1, jetstream.DiscardNew
	}
	s.NATS.Stream(t, stream)
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	s.Env = map[string]string{"TIDEGATE_HTTP_LISTEN": fmt.Sprint("127.0.0.1:", port)}
	s.bridge = s.Start(t)
	s.bridge.WaitLog(t, time.Minute, "initial copy complete")
	s.insert(10, "now()")
	s.awaitHorizon()
	return s
}

func (s *gapSystem) insert(rows int, createdAt string) {
	s.Helper()
	testkit.Exec(s, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at) SELECT 'order', n % 3, 'e', "+createdAt+" FROM generate_series(1, $1) n", rows)
}

// awaitHorizon waits until the checkpoint shows that all rows are published.
func (s *gapSystem) awaitHorizon() {
	s.Helper()
	newest := testkit.Value[int64](s, s.URL, "SELECT max(xmin::text::bigint) FROM outbox")
	testkit.Eventually(s, time.Minute, func() bool {
		var cp struct{ Horizon struct{ XID int64 } }
		bucket, err := s.JS.KeyValue(s.Context(), "tidegate")
		if err != nil {
			return false
		}
		entry, err := bucket.Get(s.Context(), env.Source)
		return err == nil && json.Unmarshal(entry.Value(), &cp) == nil && cp.Horizon.XID > newest
	}, "the checkpoint's horizon passes the rows")
}

func (s *gapSystem) expire() {
	s.Helper()
	for range streamHolds {
		if _, err := s.JS.Publish(s.Context(), "outbox.other.x", nil); err != nil {
			s.Fatal(err)
		}
		s.others++
	}
}

func (s *gapSystem) want(code int, text string, args ...string) {
	s.Helper()
	if out := strings.Join(strings.Fields(run(s.T, s.System, code, args...)), " "); !strings.Contains(out, text) {
		s.Fatalf("%v does not print %q:\n%s", args, text, out)
	}
}

// wantPublished requires the number of messages that the bridge has ever stored in the stream.
func (s *gapSystem) wantPublished(want uint64) {
	s.Helper()
	stream, err := s.JS.Stream(s.Context(), env.Stream)
	if err != nil {
		s.Fatal(err)
	}
	if got := stream.CachedInfo().State.LastSeq - s.others; got != want {
		s.Fatalf("%d rows are published, want %d", got, want)
	}
}

func (s *gapSystem) awaitGap(open bool) {
	s.Helper()
	testkit.Eventually(s, time.Minute, func() bool {
		_, out := s.Program.Run(s, commandTimeout, testkit.Call{Args: []string{"status"}, Config: s.Config, Env: s.Env})
		return strings.Contains(out, "Events may be missing") == open
	}, "status shows a gap: %v", open)
}

func TestReplayPublishesTheOutageAfterTheStreamHasExpired(t *testing.T) {
	s := newGapSystem(t, jetstream.LimitsPolicy)
	env.Stop(t, s.bridge)
	s.insert(50, "now()")
	s.LoseSlot(t)
	s.expire()
	s.want(0, "missing 50", "replay", "--dry-run")
	s.want(0, "Published 50 rows", "replay", "--missing")
	s.wantPublished(60)
}

func TestReplayPublishesRowsWithAnyCreationTime(t *testing.T) {
	s := newGapSystem(t, jetstream.LimitsPolicy)
	env.Stop(t, s.bridge)
	for _, createdAt := range []string{"now() - interval '3 days'", "'-infinity'", "'infinity'", "now()"} {
		s.insert(5, createdAt)
	}
	s.LoseSlot(t)
	s.want(0, "Published 20 rows", "replay", "--missing")
	s.wantPublished(30)
}

// An updated row and a backdated one look alike, and a stream that has expired cannot show which of them was published.
func TestRowsInDoubtKeepTheGapOpenUntilAnOperatorDecides(t *testing.T) {
	s := newGapSystem(t, jetstream.LimitsPolicy)
	env.Stop(t, s.bridge)
	testkit.Exec(t, s.URL, "UPDATE outbox SET payload = '1' WHERE seq <= 4")
	s.insert(3, "now() - interval '3 days'")
	s.insert(5, "now()")
	s.LoseSlot(t)
	s.expire()
	s.want(3, "the streams lack 7 rows", "replay", "--missing")
	s.wantPublished(15)
	s.Start(t)
	s.awaitGap(true)
	s.Env["TIDEGATE_RETENTION_KEEP"] = "30d"
	s.Role.Grant(t, s.Config, s.Env)
	s.want(3, "a gap is open", "maintain")
	s.want(3, "left out 7", "verify", "--repair")
	s.wantPublished(15)
	first := testkit.Value[string](t, s.URL, "SELECT id::text FROM outbox WHERE seq = 11")
	s.want(0, "Closed the gap, and dismissed 4 rows", "verify", "--repair", "--from-id", first)
	s.wantPublished(18)
	s.awaitGap(false)
}

func TestRepairPublishesWhatDriftHasLeftOutAfterTheStreamHasExpired(t *testing.T) {
	s := newGapSystem(t, jetstream.LimitsPolicy)
	testkit.Exec(t, s.URL, "ALTER PUBLICATION tidegate SET (publish = 'update')")
	s.insert(20, "now()")
	if code := s.bridge.Wait(t, time.Minute); code != 7 {
		t.Fatalf("the bridge ends with %d", code)
	}
	testkit.Exec(t, s.URL, "ALTER PUBLICATION tidegate SET (publish = 'insert')")
	s.insert(1, "now()")
	s.expire()
	s.want(0, "gap: rows committed after", "accept", "--yes")
	s.Start(t)
	s.awaitGap(true)
	s.want(3, "missing 20", "verify")
	s.want(0, "Closed the gap, and dismissed 0 rows", "verify", "--repair")
	s.wantPublished(31)
	s.awaitGap(false)
}

func TestLostSlotAndDeletedStreamAreAcceptedAndReplayed(t *testing.T) {
	s := newGapSystem(t, jetstream.LimitsPolicy)
	env.Stop(t, s.bridge)
	if err := s.JS.DeleteStream(t.Context(), env.Stream); err != nil {
		t.Fatal(err)
	}
	s.insert(50, "now()")
	s.LoseSlot(t)
	s.want(6, "tidegate recover", "replay", "--missing")
	s.want(0, "Next: tidegate recover --yes", "accept", "--yes")
	s.want(4, "tidegate recover", "accept", "--yes")
	s.want(0, "Published 60 rows", "replay", "--missing")
	s.Start(t)
	s.insert(1, "now()")
	wantEachRowOnce(t, s.System)
}

func TestWorkQueueIsReplayedFromAChosenStart(t *testing.T) {
	s := newGapSystem(t, jetstream.WorkQueuePolicy)
	env.Stop(t, s.bridge)
	s.insert(50, "now()")
	s.LoseSlot(t)
	s.want(2, "select the rows with --since", "replay", "--missing")
	s.want(0, "Published 50 rows", "replay", "--missing", "--since", "1h")
	s.wantPublished(60)
}

func TestGapOfAWorkQueueIsClosedByRecover(t *testing.T) {
	s := newGapSystem(t, jetstream.WorkQueuePolicy)
	env.Stop(t, s.bridge)
	testkit.Exec(t, s.URL, "ALTER PUBLICATION tidegate SET (publish = 'update')")
	s.insert(5, "now()")
	testkit.Exec(t, s.URL, "ALTER PUBLICATION tidegate SET (publish = 'insert')")
	s.want(0, "gap:", "accept", "--yes")
	s.want(0, "Published 5 rows", "recover", "--yes")
	s.awaitGap(false)
	s.wantPublished(15)
}
