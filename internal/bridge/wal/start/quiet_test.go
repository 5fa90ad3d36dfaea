package start_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestQuietSourceDoesNotReadWhatOthersHaveStored(t *testing.T) {
	testkit.RealClock(t, "the checkpoint of an idle bridge")
	t.Parallel()
	const others = 500
	s := inprocess.New(t, testkit.SharedPostgres(t), nil)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	storeOthers := func() {
		for range others {
			_, err := s.JS.Publish(t.Context(), "outbox.order.other", nil)
			must(err)
		}
	}
	storeOthers()
	checkpoints, err := s.JS.KeyValue(t.Context(), publish.Bucket)
	must(err)
	var entry jetstream.KeyValueEntry
	testkit.Eventually(t, time.Minute, func() bool {
		entry, err = checkpoints.Get(t.Context(), "app")
		return err == nil && strings.Contains(string(entry.Value()), fmt.Sprintf(`"seq":%d,"stored_at"`, 10+others))
	}, "the checkpoint has passed the other messages")
	must(s.Bridge.End(t))

	proxy := testkit.NewProxy(t, s.NATS.Address())
	s.Config.NATS.URL = strings.Replace(s.Config.NATS.URL, s.NATS.Address(), proxy.Address(), 1)
	watcher := s.NATS.Connect(t)
	fetches, err := watcher.SubscribeSync("$JS.API.CONSUMER.MSG.NEXT.OUTBOX.*")
	must(err)
	must(watcher.Flush())
	fetchesUpToRow := func(n int) int {
		s.Insert(t, n, n)
		s.WaitConfirmed(t)
		must(watcher.Flush())
		count, _, err := fetches.Pending()
		must(err)
		return count
	}
	s.Bridge = inprocess.Start(t, s.Config)
	if n := fetchesUpToRow(11); n != 0 {
		t.Fatalf("a restart has fetched messages %d times", n)
	}
	must(s.Bridge.End(t))

	reconciled := make(chan struct{}, 16)
	s.Bridge = inprocess.StartWithLogHook(t, s.Config, func(message string) {
		if message == "reconciled in-flight messages" {
			reconciled <- struct{}{}
		}
	})
	fetchesUpToRow(12)
	storeOthers()
	proxy.Cut()
	testkit.Eventually(t, 20*time.Second, func() bool { return len(reconciled) > 0 }, "the bridge has reconnected")
	if n := fetchesUpToRow(13); n != 0 {
		t.Fatalf("a reconnect has fetched messages %d times", n)
	}
	must(s.Bridge.End(t))

	// With another time, the passed end is as if the stream had lost it and stored a new message there.
	entry, err = checkpoints.Get(t.Context(), "app")
	must(err)
	storeOthers()
	replaced := fmt.Sprintf(`,"passed":{"ends":{"OUTBOX":{"seq":%d,"stored_at":"2020-01-01T00:00:00Z"}}}}`, 13+3*others)
	_, err = checkpoints.PutString(t.Context(), "app", strings.TrimSuffix(string(entry.Value()), "}")+replaced)
	must(err)
	s.Bridge = inprocess.Start(t, s.Config)
	if fetchesUpToRow(14) == 0 {
		t.Error("messages before a replaced end were not read")
	}
}
