package relay_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const idleConfig = `
source: {name: app, kind: {{.Kind}}}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
http: {listen: "127.0.0.1:0"}
`

// Requests are counted between renewals of the source's claim, so the machine's speed does not matter.
func TestAnIdleSourceSendsFewRequests(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const renewals = 3
	for _, c := range []struct {
		kind, claim string
		most        int
	}{
		{"wal", "$KV.tidegate.app", 9 * renewals},
		{"poll", "$KV.tidegate_parked.poll.app.owner", 14 * renewals},
	} {
		t.Run(c.kind, func(t *testing.T) {
			t.Parallel()
			url := testkit.Postgres(t).PlainDatabase(t)
			nats := testkit.NATS(t)
			if _, err := migrations.Up(t.Context(), url, migrations.Options{}); err != nil {
				t.Fatal(err)
			}
			spy, err := nats.Connect(t).SubscribeSync(">")
			if err != nil {
				t.Fatal(err)
			}
			inprocess.Start(t, inprocess.Load(t, idleConfig, map[string]string{"Kind": c.kind, "PG": url, "NATS": nats.URL()}))
			count := func() (requests int) {
				for seen := 0; seen < renewals; {
					m, err := spy.NextMsg(time.Minute)
					if err != nil {
						t.Fatal(err)
					}
					if m.Subject == c.claim {
						seen++
					}
					if m.Reply != "" && strings.HasPrefix(m.Subject, "$") {
						requests++
					}
				}
				t.Logf("%d requests", requests)
				return requests
			}
			testkit.Eventually(t, 40*time.Second, func() bool { return count() <= c.most }, "the source sends few requests")
			testkit.Exec(t, url, inprocess.InsertRow)
			js := nats.JetStream(t)
			testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, js, "OUTBOX") == 1 }, "the next row is stored")
		})
	}
}
