package natsreply_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/process/natsreply"
)

const inbox = "_INBOX.reader"

// cut returns a message as an older server delivers it from a route.
func cut(subject, reply string) *nats.Msg {
	joined := reply + "@" + subject
	if strings.HasSuffix(joined, "@") {
		return &nats.Msg{Subject: inbox, Reply: joined}
	}
	at := strings.LastIndex(joined, "@")
	return &nats.Msg{Subject: joined[at+1:], Reply: joined[:at]}
}

func TestEverySubjectIsRestored(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	parts := []string{"@", "@", "a", "7", "é", ".@", ".b"}
	for _, reply := range []string{"$JS.ACK.OUTBOX.c.1.20.3.1700.0", "$JS.ACK.a@b.@c@.1.20.3.1700.5", "$JS.ACK.hub.hash.a@b.c@.1.20.3.1700.5"} {
		for range 1000 {
			subject := parts[random.IntN(5)]
			for range random.IntN(12) {
				subject += parts[random.IntN(len(parts))]
			}
			for _, m := range []*nats.Msg{cut(subject, reply), {Subject: subject, Reply: reply}} {
				natsreply.Restore(m, inbox)
				if m.Subject != subject || m.Reply != reply {
					t.Fatalf("got %s with reply %s, want %s with %s", m.Subject, m.Reply, subject, reply)
				}
			}
		}
	}
}
