package doctor_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// createStream creates the set-up's stream in advance, as an operator would. It is correct except for what change does.
func (s *setup) createStream(change func(*jetstream.StreamConfig)) {
	s.Helper()
	name := s.config["streams"].([]any)[0].(map[string]any)["name"].(string)
	c := jetstream.StreamConfig{
		Name: name, Subjects: []string{s.get("source.name") + ".>"}, Discard: jetstream.DiscardNew,
		MaxAge: 168 * time.Hour, Duplicates: 2 * time.Minute,
	}
	change(&c)
	s.nats.Stream(s, c)
}

func TestProposedFixesResolveStreamProblems(t *testing.T) {
	checkFixes(t, testkit.SharedPostgres(t), testkit.NATS(t), "c", true, streamCases())
}

func TestTheMaxAgeOfAStreamIsAcceptedUnlessOneIsConfigured(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "aged", pg.PlainDatabase(t))
	s.createStream(func(*jetstream.StreamConfig) {})
	s.find(s.runDoctor(), expected{check: "stream-max-age", level: doctor.OK, seen: "168h"})
	s.set("streams[0].max_age", 0)
	s.find(s.runDoctor(), expected{check: "stream-max-age", level: doctor.Warn, seen: "the configuration says unlimited"})
}

func TestOverlapIsFoundBesideTheStreamsOwnSubjects(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "beside", pg.PlainDatabase(t))
	s.createStream(func(c *jetstream.StreamConfig) { c.Subjects = []string{"beside.order.*"} })
	s.createStream(func(c *jetstream.StreamConfig) {
		c.Name += "_OTHER"
		c.Subjects = []string{"beside.user.*"}
	})
	s.find(s.runDoctor(), expected{check: "stream", level: doctor.Fail, seen: "_OTHER has overlapping subjects"})
}

func TestSubjectsAreCountedInTheStream(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "stored", pg.PlainDatabase(t))
	s.createStream(func(c *jetstream.StreamConfig) { c.MaxConsumers = 6 })
	s.runOnce()
	s.exec("DELETE FROM outbox")
	s.option.MaxSubjects = 0.5
	got := s.find(s.runDoctor(), expected{check: "subjects", level: doctor.Warn, seen: "subjects in the stream: 1,"})
	if !strings.Contains(got.Fix[0].Text, "{partition:4}") {
		t.Errorf("for a stream that allows 6 consumers, the fix is %v", got.Fix)
	}
}

func streamCases() []fixCase {
	with := func(change func(*jetstream.StreamConfig)) func(*setup) {
		return func(s *setup) { s.createStream(change) }
	}
	return []fixCase{
		{
			name: "missing stream, and create is false", do: func(s *setup) { s.set("streams[0].create", false) },
			want: expected{check: "stream", level: doctor.Fail, seen: "create is false"},
		},
		{name: "stream does not cover the subject", do: func(s *setup) {
			s.set("streams[0].create", false)
			s.createStream(func(c *jetstream.StreamConfig) { c.Subjects = []string{"elsewhere." + c.Subjects[0]} })
		}, want: expected{check: "stream", level: doctor.Fail, seen: "none of its subjects covers"}},
		{name: "another stream has the subject", do: func(s *setup) {
			s.createStream(func(c *jetstream.StreamConfig) { c.Name += "_OTHER" })
		}, want: expected{check: "stream", level: doctor.Fail, seen: "_OTHER has overlapping subjects"}},
		{name: "deleted stream", own: true, do: func(s *setup) {
			s.runOnce()
			if err := s.nats.JetStream(s).DeleteStream(s.Context(), strings.ToUpper(s.get("source.name"))); err != nil {
				s.Fatal(err)
			}
		}, want: expected{check: "stream", level: doctor.Fail, seen: "does not exist any more", unstored: true}},
		{
			name: "replicas without a cluster", do: func(s *setup) { s.set("streams[0].replicas", 3) },
			want: expected{check: "stream-replicas", level: doctor.Fail, seen: "in no cluster"},
		},
		{
			name: "duplicate window too short before the stream exists", do: func(s *setup) { s.set("publish.ack_timeout", "45s") },
			want: expected{check: "stream-duplicates", level: doctor.Warn, seen: "2m0s"},
		},
		{
			name: "discard old", do: with(func(c *jetstream.StreamConfig) { c.Discard, c.MaxMsgs = jetstream.DiscardOld, 1000 }),
			want: expected{check: "stream-limits", level: doctor.Warn, seen: "discard old with max_msgs 1000"},
		},
		{
			name: "one message per subject", do: with(func(c *jetstream.StreamConfig) { c.MaxMsgsPerSubject = 1 }),
			want: expected{check: "stream-limits", level: doctor.Warn, seen: "max_msgs_per_subject 1"},
		},
		{
			name: "max_age shorter than configured", do: func(s *setup) {
				s.set("streams[0].max_age", "168h")
				s.createStream(func(c *jetstream.StreamConfig) { c.MaxAge = time.Hour })
			},
			want: expected{check: "stream-max-age", level: doctor.Warn, seen: "1h0m0s"},
		},
		{
			name: "max_age only in the configuration", do: func(s *setup) {
				s.set("streams[0].max_age", "168h")
				s.createStream(func(c *jetstream.StreamConfig) { c.MaxAge = 0 })
			},
			want: expected{check: "stream-max-age", level: doctor.Warn, seen: "max_age is unlimited"},
		},
		{
			name: "a size without max_age", do: func(s *setup) { s.set("streams[0].max_bytes", "1MiB") },
			want: expected{check: "stream-max-age", level: doctor.Warn, seen: "one day it is full"},
		},
		{
			name: "short duplicate window", do: with(func(c *jetstream.StreamConfig) { c.Duplicates = time.Second }),
			want: expected{check: "stream-duplicates", level: doctor.Warn, seen: "1s"},
		},
		{
			name: "small max_msg_size", do: with(func(c *jetstream.StreamConfig) { c.MaxMsgSize = 1000 }),
			want: expected{check: "stream-sizes", level: doctor.Warn, seen: "1000 B"},
		},
		{
			name: "memory storage", do: with(func(c *jetstream.StreamConfig) { c.Storage = jetstream.MemoryStorage }),
			want: expected{check: "stream-storage", level: doctor.Warn, seen: "memory", byHand: func(s *setup) {
				name := strings.ToUpper(s.get("source.name"))
				s.natsCommand("nats stream edit " + name + " --subjects=retired." + name)
			}},
		},
	}
}

func TestProposedFixesResolveNATSProblems(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	database := pg.PlainDatabase(t)
	login := func(s *setup) { s.set("nats.user", "tidegate"); s.set("nats.password", "p") }
	t.Run("no permission to publish", func(t *testing.T) {
		nats := testkit.NATS(t, testkit.NATSConf(userConf("tidegate", `permissions: { publish: ["$JS.API.>", "$SYS.REQ.USER.INFO"], subscribe: "_INBOX_tidegate.>" }`)))
		s := newSetup(t, pg, nats, "may", database)
		login(s)
		s.checkFix(expected{check: "nats-permissions", level: doctor.Fail, seen: "may not publish may.*.* (events of may.outbox)"})
	})
	t.Run("no permission to use JetStream", func(t *testing.T) {
		nats := testkit.NATS(t, testkit.NATSConf(userConf("tidegate", `permissions: { publish: ["js.>", "$KV.tidegate.>"], subscribe: "_INBOX_tidegate.>" }`)))
		s := newSetup(t, pg, nats, "api", database)
		login(s)
		s.checkFix(expected{check: "nats-permissions", level: doctor.Fail, seen: "$JS.API."})
	})
	t.Run("no login", func(t *testing.T) {
		s := newSetup(t, pg, testkit.NATS(t), "open", database)
		s.find(s.runDoctor(), expected{check: "nats-login", level: doctor.Warn, seen: "clients need no login"})
	})
	t.Run("users without permissions", func(t *testing.T) {
		s := newSetup(t, pg, testkit.NATS(t, testkit.NATSConf(userConf("tidegate", ""))), "free", database)
		login(s)
		s.find(s.runDoctor(), expected{check: "nats-login", level: doctor.Warn, seen: "so may each user of account $G"})
	})
	for seen, c := range map[string]jetstream.StreamConfig{
		"deletes entries after 1h0m0s": {MaxAge: time.Hour, Discard: jetstream.DiscardNew},
		"deletes its oldest entries":   {MaxMsgs: 10, Discard: jetstream.DiscardOld},
	} {
		t.Run("checkpoint's bucket "+seen, func(t *testing.T) {
			s := newSetup(t, pg, testkit.NATS(t), "kv"+fmt.Sprint(c.MaxMsgs), database)
			c.Name, c.Subjects, c.MaxMsgsPerSubject = "KV_tidegate", []string{"$KV.tidegate.>"}, 1
			s.nats.Stream(s, c)
			s.checkFix(expected{check: "nats-checkpoint", level: doctor.Warn, seen: seen})
		})
	}
	t.Run("sync_interval before the first start", func(t *testing.T) {
		port, err := pgcluster.FreePort()
		if err != nil {
			t.Fatal(err)
		}
		s := newSetup(t, pg, testkit.NATS(t, testkit.NATSConf(fmt.Sprintf("http: \"127.0.0.1:%d\"", port))), "late", database)
		unknown := s.find(s.runDoctor(), expected{check: "stream-puback", level: doctor.Unknown, seen: "sync_interval"})
		if len(unknown.Fix) == 0 {
			t.Error("no step explains how to check it")
		}
		s.option.Monitor = fmt.Sprintf("http://127.0.0.1:%d", port)
		s.checkFix(expected{check: "stream-puback", level: doctor.Warn, seen: "flushed every 2m0s"})
	})
}

func TestProblemsWithoutAFixCommandAreExplained(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	database := pg.PlainDatabase(t)
	plain := testkit.NATS(t)
	locked := testkit.NATS(t, testkit.NATSUser("somebody", "else"))
	bare := testkit.NATS(t, testkit.NATSConf("jetstream: false"))
	mute := testkit.NATS(t, testkit.NATSConf(userConf("tidegate", `permissions: { publish: { deny: "$SYS.>" } }`)))
	for i, tc := range []struct {
		name string
		nats *testkit.NATSServer
		do   func(*setup)
		want expected
	}{
		{
			"wrong password", locked, func(s *setup) { s.set("nats.url", s.nats.BareURL()) },
			expected{check: "nats-connection", level: doctor.Fail, seen: "Authorization Violation"},
		},
		{
			"user that may not query its permissions", mute, func(s *setup) { s.set("nats.user", "tidegate"); s.set("nats.password", "p") },
			expected{check: "nats-permissions", level: doctor.Unknown, seen: "whether the user may publish"},
		},
		{
			"no JetStream", bare, func(*setup) {},
			expected{check: "nats-jetstream", level: doctor.Fail, seen: "the server has no JetStream"},
		},
		{
			"no server", plain, func(s *setup) { s.set("nats.url", "nats://127.0.0.1:1") },
			expected{check: "nats-connection", level: doctor.Fail, seen: "127.0.0.1:1"},
		},
		{
			"no PostgreSQL", plain, func(s *setup) { s.set("postgres.url", "postgres://postgres@127.0.0.1:1/app") },
			expected{check: "postgres-connection", level: doctor.Fail, seen: "127.0.0.1:1"},
		},
		{
			"no database", plain, func(s *setup) { s.set("postgres.url", s.pg.URL("nowhere")) },
			expected{check: "postgres-connection", level: doctor.Fail, seen: "3D000"},
		},
		{"no TLS", plain, func(s *setup) {
			s.set("postgres.url", fmt.Sprintf("postgres://postgres@127.0.0.1:%d/postgres?sslmode=require", s.pg.Port()))
		}, expected{check: "postgres-connection", level: doctor.Fail, seen: "server refused TLS connection"}},
		{
			"provider without slots", plain, func(s *setup) {
				s.option.Provider = "heroku"
				s.useRole("")
			},
			expected{check: "postgres-provider", level: doctor.Fail, seen: "Heroku Postgres allows no logical replication slots"},
		},
		{"work queue", plain, func(s *setup) {
			s.createStream(func(c *jetstream.StreamConfig) { c.Retention = jetstream.WorkQueuePolicy })
		}, expected{check: "stream-retention", level: doctor.Warn, seen: "consumed messages are removed"}},
		{"full subjects refuse messages", plain, func(s *setup) {
			s.createStream(func(c *jetstream.StreamConfig) { c.MaxMsgsPerSubject, c.DiscardNewPerSubject = 1, true })
		}, expected{check: "stream", level: doctor.Fail, seen: "discard_new_per_subject"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newSetup(t, pg, tc.nats, "d"+fmt.Sprint(i), database)
			tc.do(s)
			all := s.runDoctor()
			if f := s.find(all, tc.want); len(f.Fix) == 0 || f.Fix[0].Text == "" {
				t.Errorf("no instructions: %+v", f)
			}
			if len(all) < 30 {
				t.Errorf("only %d findings: the other checks did not run", len(all))
			}
		})
	}
}
