package format1_test

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// holds checks the stream. An event is the letter of its aggregate and a number; want has them by aggregate, in their order.
func (s *installation) holds(t *testing.T, want string) {
	t.Helper()
	var got []string
	for _, m := range s.messages(t, uint64(len(strings.Fields(want)))) {
		got = append(got, strings.TrimRight(string(m.Data), "."))
	}
	slices.SortStableFunc(got, func(a, b string) int { return cmp.Compare(a[0], b[0]) })
	if strings.Join(got, " ") != want {
		t.Fatalf("the stream holds %v, want %s", got, want)
	}
}

// opensWhole starts the bridge. a2 and u2 are parked, b4 is discarded, c5 is to be discarded and d7 to be retried. e9 and e10 were
// published, which the table does not show.
func (s *installation) opensWhole(t *testing.T) {
	t.Helper()
	testkit.Exec(t, s.URL, "INSERT INTO numbers (id, seq, aggregate_id, payload) VALUES (13, 13, 'a', 'a13'), (14, 14, 'd', 'd14')")
	bridge := s.Start(t)
	s.AwaitConfirmed(t, patience)
	s.holds(t, "a1 c6 d7 d8 d14 e9 e10 f11 f12 t1 t2 u1")
	env.RequestParked(t, s.Admin, env.Source, parking.Retry, func(r *parking.Row) bool { return r.State == parking.Parked })
	const all = "a1 a2 a3 a13 c6 d7 d8 d14 e9 e10 f11 f12 t1 t2 u1 u2 u3"
	s.holds(t, all)
	env.Stop(t, bridge)
	if log := s.Start(t).Log(); strings.Contains(log, "tidegate.parked") {
		t.Errorf("the rows are copied again:\n%s", log)
	}
	s.command(t, "verify", 0, "")
	s.holds(t, all)
}

func TestFormat1OpensWhole(t *testing.T) {
	t.Parallel()
	s := install(t)
	s.command(t, "parked list", exitcode.Usage, "still in table tidegate.parked")
	s.command(t, "accept", 0, "nothing to accept")
	s.opensWhole(t)
	s.command(t, "explain public.numbers:1", 0, "has it at sequence 2")
	s.command(t, "explain public.texts:x@1;left", 0, "has it at sequence 3")

	// An old message does not stand for a later row with its id. The slot does not send updates.
	testkit.Exec(t, s.URL, "UPDATE numbers SET aggregate_id = 'z' WHERE id = 1; UPDATE numbers SET created_at = now() + '1 day' WHERE id = 9")
	s.command(t, "verify --json", exitcode.Found, `"missing": 2`)
}

// The bucket takes one more entry at each start, so the bridge is killed after each write, and with the next one failed.
func TestUpgradeSurvivesAKillAfterEachWrite(t *testing.T) {
	t.Parallel()
	s := install(t)
	must(s.JS.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: publish.ParkedBucket}))
	bucket := must(s.JS.Stream(t.Context(), publish.ParkedStream))
	limits := bucket.CachedInfo().Config
	for n := range testkit.Value[int64](t, s.URL, "SELECT count(*) FROM tidegate.parked") {
		limits.MaxMsgs = n + 1
		must(s.JS.UpdateStream(t.Context(), limits))
		bridge := s.Launch(t)
		bridge.WaitLog(t, patience, "maximum messages exceeded")
		bridge.Kill(t)
		if got := must(bucket.Info(t.Context())).State.LastSeq; got != uint64(n+1) {
			t.Fatalf("%d writes, want %d", got, n+1)
		}
	}
	limits.MaxMsgs = -1
	must(s.JS.UpdateStream(t.Context(), limits))
	s.opensWhole(t)
}

func TestParkedRowsOpenWithoutTheirCheckpoint(t *testing.T) {
	t.Parallel()
	s := install(t)
	must(0, s.points.Delete(t.Context(), env.Source))
	s.command(t, "accept --yes", 0, "there is no checkpoint")
	s.opensWhole(t)
}

func TestStateThatCannotBeOpenedIsLeftUntouched(t *testing.T) {
	t.Parallel()
	s := install(t)
	refused := func(line string, code int, part string) {
		t.Helper()
		revision := s.save(t)
		s.command(t, line, code, part)
		if must(s.points.Get(t.Context(), env.Source)).Revision() != revision || len(env.Parked(t, s.Admin, env.Source)) > 0 {
			t.Fatalf("tidegate %s has changed the state", line)
		}
	}
	s.checkpoint["parked_upto"] = event.Position{Timeline: 1, Commit: 1 << 40}.String() // as after a failover
	refused("run", exitcode.Drift, "which this server does not have")
	refused("accept", exitcode.Found, "the rows that those commits have parked")

	testkit.Exec(t, s.URL, "REVOKE SELECT ON tidegate.parked FROM PUBLIC")
	refused("run", exitcode.Postgres, "GRANT SELECT ON tidegate.parked")
	_, out := s.Program.Run(t, patience, testkit.Call{Args: []string{"run"}, Config: s.Config})
	testkit.Exec(t, s.URL, regexp.MustCompile(`GRANT USAGE .*? tidegate.parked TO \w+`).FindString(out))
	refused("run", exitcode.Drift, "which this server does not have")

	s.checkpoint["version"], s.checkpoint["streams"] = 4, "of another type"
	for _, line := range []string{"run", "accept --yes", "replay --missing", "verify --repair", "parked list"} {
		refused(line, exitcode.NATS, "a newer tidegate has written it")
	}
}

func TestNewerStateOfPollingIsRefused(t *testing.T) {
	t.Parallel()
	s := installation{System: env.New(t, env.Options{Config: strings.Replace(env.Config, "name: app", "name: app, kind: poll", 1)})}
	bucket := must(s.JS.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: publish.ParkedBucket}))
	must(bucket.Put(t.Context(), parking.PolledKey(env.Source), []byte(`{"version":3}`)))
	for _, line := range []string{"run", "accept --yes", "verify --repair", "parked list"} {
		s.command(t, line, exitcode.NATS, "does not know version 3")
	}
	must(bucket.Put(t.Context(), parking.PolledKey(env.Source), nil))
	must(s.JS.PublishMsg(t.Context(), &nats.Msg{Subject: "$KV.tidegate_parked.row.app.x", Header: nats.Header{"Tidegate-Parked": {"deferred"}}}))
	s.command(t, "run", exitcode.NATS, "deferred")
	if n := must(s.JS.Stream(t.Context(), publish.ParkedStream)).CachedInfo().State.LastSeq; n != 3 {
		t.Errorf("%d writes to the bucket, want the test's 3", n)
	}
	if _, err := parking.ReadRequest(&publish.Message{Data: []byte(`{"action":"defer"}`)}); err == nil {
		t.Error("a request with an unknown action is accepted")
	}
}

func TestCheckpointAndMessagesOfFormat1AreRecognized(t *testing.T) {
	t.Parallel()
	s := install(t)
	must(s.points.Put(t.Context(), env.Source, []byte(file("checkpoint.json"))))
	conn := must(publish.Connect(t.Context(), publish.Config{URL: s.Admin}, slog.New(slog.DiscardHandler), publish.Hooks{}))
	defer conn.Close()
	cp := must(conn.ReadCheckpoint(t.Context(), env.Source))
	var catalog slot.Catalog
	must(0, json.Unmarshal(cp.Catalog, &catalog))
	if cp.Fingerprints[env.Stream].MsgID != "app/public.numbers/10" || len(catalog.Names()) != 3 {
		t.Errorf("fingerprint or catalog is missing: %+v", cp)
	}
	tail := must(must(conn.OpenStream(t.Context(), env.Stream, nil)).ReadTail(t.Context(), 0, env.Source))
	for seq, id := range map[uint64]string{2: "app/public.numbers/1@17", 3: "app/public.texts/x%401%3Bleft@-17"} {
		at := must(conn.Message(t.Context(), env.Stream, seq)).Position()
		if got, _ := tail.Has([]byte(id), nil, at); got != seq {
			t.Errorf("%s is found at %d, want %d", id, got, seq)
		}
		at.Index++
		if _, ok := tail.Has([]byte(id), nil, at); ok {
			t.Errorf("%s is found at another position", id)
		}
	}
}

// With park.order: skip, a later row has passed a2. In a stream that removes messages, that must not prove that a2 was stored.
func TestParkedRowThatWasPassedStaysParked(t *testing.T) {
	t.Parallel()
	s := install(t)
	must(s.JS.UpdateStream(t.Context(), jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, MaxMsgsPerSubject: 100}))
	later := s.messages(t, 2)[1] // a1
	later.Header.Set(event.HeaderMsgID, "app/public.numbers/99")
	later.Header.Set(event.HeaderPosition, "app/"+s.checkpoint["w"].(string))
	must(s.JS.PublishMsg(t.Context(), &nats.Msg{Subject: later.Subject, Header: later.Header}))
	s.Start(t)
	s.AwaitConfirmed(t, patience)
	if !slices.ContainsFunc(env.Parked(t, s.Admin, env.Source), func(r *parking.Row) bool { return r.ID == "2" && r.State == parking.Parked }) {
		t.Error("a2 is not parked any more")
	}
}
