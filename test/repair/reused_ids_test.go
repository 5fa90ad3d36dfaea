package repair_test

import (
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// reuseTest runs a bridge on an outbox whose ids are reused.
type reuseTest struct {
	*env.System
	t      *testing.T
	random *rand.Rand
	bridge *testkit.Process
}

// A consumer that skips every Nats-Msg-Id it has seen before must apply each committed row once.
func TestRowsWithReusedIDsAreEachPublishedOnce(t *testing.T) {
	t.Parallel()
	steps, seed := 12, rand.Uint64()
	if !testkit.IsLong() {
		steps = 5
	}
	var err error
	if text := os.Getenv("ROUNDS"); text != "" {
		steps, err = strconv.Atoi(text)
		steps *= 40
	}
	if text := os.Getenv("SEED"); text != "" && err == nil {
		seed, err = strconv.ParseUint(text, 10, 64)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("SEED=%d", seed)
	u := &reuseTest{t: t, random: rand.New(rand.NewPCG(seed, 0)), System: env.New(t, env.Options{
		Setup: env.SerialIDs, Table: env.SerialOutbox,
		Config:   strings.Replace(env.Config, "nats:", "slot: {snapshot: publish}\nnats:", 1),
		Postgres: []testkit.PGOption{testkit.Conf("max_slot_wal_keep_size", "1MB")},
	})}
	u.insert(20) // the first start reads these from the table
	u.bridge = u.Start(t)
	u.bridge.WaitLog(t, time.Minute, "initial copy complete") // an interrupted initial copy starts over
	for range steps {
		u.step()
	}
	u.AwaitAll(t, time.Minute)
	report := u.Compare(t)
	t.Log(report)
	if !report.Clean() {
		t.Error("stream and committed rows differ")
	}
	u.bridge.WaitLog(t, time.Minute, `"msg":"streaming"`) // otherwise SIGTERM may arrive before the bridge handles it
	env.Stop(t, u.bridge)
}

// write commits a few transactions, and may delete committed rows.
func (u *reuseTest) write() {
	u.t.Helper()
	for range 1 + u.random.IntN(5) {
		switch u.random.IntN(8) {
		case 0:
			testkit.Exec(u.t, u.URL, "TRUNCATE outbox")
		case 1, 2:
			testkit.Exec(u.t, u.URL, "TRUNCATE outbox RESTART IDENTITY")
		case 3:
			testkit.Exec(u.t, u.URL, "DELETE FROM outbox WHERE random() < 0.5")
		case 4:
			u.InsertAgain(u.t, 5)
		}
		u.insert(1 + u.random.IntN(20))
	}
}

func (u *reuseTest) insert(rows int) {
	u.t.Helper()
	testkit.Exec(u.t, u.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', n % 7, 'e', '{}' FROM generate_series(1, $1::int) n`, rows)
}

// step writes rows, and usually kills a process, restarts a server, or has rows read from the table.
func (u *reuseTest) step() {
	u.t.Helper()
	switch u.random.IntN(6) {
	case 0:
		u.write()
	case 1:
		u.bridge.Kill(u.t)
		u.write()
		u.bridge = u.Launch(u.t)
	case 2:
		u.write()
		u.PG.Stop(u.t, testkit.Immediate)
		u.PG.Start(u.t)
	case 3:
		u.write()
		u.NATS.Kill9(u.t)
		u.write()
		u.NATS.Start(u.t)
	case 4:
		u.repair()
	case 5:
		u.replay()
	}
}

// restartIDs lets the next rows reuse the first ids. All rows are stored before the table is truncated, so none is lost.
func (u *reuseTest) restartIDs() {
	u.t.Helper()
	u.AwaitAll(u.t, time.Minute)
	testkit.Exec(u.t, u.URL, "TRUNCATE outbox RESTART IDENTITY")
}

// repair deletes messages from the stream, and has them published again.
func (u *reuseTest) repair() {
	u.t.Helper()
	u.restartIDs()
	u.insert(30)
	u.AwaitAll(u.t, time.Minute)
	stream, err := u.JS.Stream(u.t.Context(), env.Stream)
	if err != nil {
		u.t.Fatal(err)
	}
	last := stream.CachedInfo().State.LastSeq
	for seq := last - 20; seq < last; seq += 5 { // never the last message: the bridge would notice its loss
		if err := stream.DeleteMsg(u.t.Context(), seq); err != nil {
			u.t.Fatal(err)
		}
		u.RecordDeleted(1)
	}
	run(u.t, u.System, 0, "verify", "--repair")
}

// replay loses the slot, and has the rows that it did not send read from the table.
func (u *reuseTest) replay() {
	u.t.Helper()
	u.restartIDs()
	u.AwaitConfirmed(u.t, time.Minute)
	env.Stop(u.t, u.bridge)
	u.insert(30) // nothing is deleted before the replay: such rows would be lost
	u.LoseSlot(u.t)
	run(u.t, u.System, 0, "replay")
	u.bridge = u.Launch(u.t)
}
