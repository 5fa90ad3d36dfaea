package chaos_test

import (
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// host changes the options to those of hosted services. It returns what is left to do once PostgreSQL runs.
func (s *system) host(o *env.Options) (then func()) {
	t, certs, account := s.t, testkit.NewCerts(s.t, "tidegate"), testkit.StartHostedNATS(s.t)
	s.domain, s.entries = testkit.HostedDomain, []*testkit.NATSServer{account.Leaf}
	o.Postgres, o.Owned = append(o.Postgres, testkit.HostedPG(certs)), true
	o.NATSURL, o.AdminURL, o.JS, o.Servers = account.Leaf.URL(), account.Leaf.URL(), account.JetStream(t), []*testkit.NATSServer{account.Hub, account.Leaf}
	o.Config = strings.Replace(o.Config, "nats: {", "nats: {jetstream_domain: "+s.domain+", ", 1)
	_, err := o.JS.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: env.Stream, Subjects: []string{"outbox.>"}, MaxBytes: 256 << 20, Discard: jetstream.DiscardNew, MaxAge: time.Hour,
		Duplicates: 2 * time.Second, AllowDirect: true, AllowAtomicPublish: s.seed%2 == 0,
		ConsumerLimits: jetstream.StreamConsumerLimits{InactiveThreshold: 5 * time.Second},
	})
	s.check(err)
	return func() {
		s.passwordFile = s.PG.RotatePassword(t, s.Role.Name, 3*time.Second)
		s.pooled, s.Owner = s.PG.HostedPooler(t, certs, s.Role.URL), s.PG.HostedPooler(t, certs, s.Owner)
		testkit.ProbePool(t, s.pooled, s.passwordFile) // shared with the bridges
		testkit.ProbePool(t, s.Owner, "")              // shared with maintain
	}
}
