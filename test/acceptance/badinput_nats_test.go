package acceptance_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestBridgeRetriesUnreachableNATS checks that the bridge retries: a wrong address looks like a server that is being restarted.
func TestBridgeRetriesUnreachableNATS(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.runOnce(t)
	s.nats.Stop(t)
	p := s.launch(t, change{"TIDEGATE_HTTP_READY_GRACE": "100ms"})
	wantRetries(t, p, s.nats.Address())
	s.nats.Start(t)
	s.awaitStored(t, 20*time.Second)
	stop(t, p)
	s.wantClean(t)
}

func TestUnsuitableStreamIsRefusedBeforeTheSlotIsCreated(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.insert(t, 3)
	for _, c := range []jetstream.StreamConfig{
		{Name: "NARROW", Subjects: []string{"outbox.order.o1"}},
		{Name: "OTHER", Subjects: []string{"taken.>"}},
		{Name: "SILENT", Subjects: []string{"silent.>"}, NoAck: true},
		{Name: "MIRROR", Mirror: &jetstream.StreamSource{Name: "OTHER"}},
	} {
		s.nats.Stream(t, c)
	}
	with := func(stream, subject string) change {
		return change{
			"TIDEGATE_SLOT_SNAPSHOT": "publish", "TIDEGATE_STREAMS": stream,
			"TIDEGATE_OUTBOXES": `[{"table": "public.outbox", "subject": "` + subject + `"}]`,
		}
	}
	for name, tc := range map[string]struct {
		change change
		want   refusal
	}{
		"no stream, and it may not be created": {
			with(`[{"name": "NOWHERE", "create": false}]`, "x.{aggregate_id}"),
			refusal{exitcode.NATS, []string{"stream NOWHERE", "does not exist"}, "create: true"},
		},
		"a subject is not covered": {
			with(`[{"name": "NARROW", "create": false}]`, "outbox.{aggregate_type}.{aggregate_id}"),
			refusal{exitcode.NATS, []string{"stream NARROW", `"outbox.*.*"`}, "nats stream edit NARROW"},
		},
		"another stream has the subjects": {
			with(`[{"name": "FRESH"}]`, "taken.{aggregate_id}"),
			refusal{exitcode.NATS, []string{"stream FRESH", "overlap"}, "another stream has some of these subjects"},
		},
		"no acknowledgements": {
			with(`[{"name": "SILENT"}]`, "silent.{aggregate_id}"),
			refusal{exitcode.NATS, []string{"stream SILENT", "does not acknowledge"}, "--ack"},
		},
		"a mirror": {
			with(`[{"name": "MIRROR"}]`, "mirror.{aggregate_id}"),
			refusal{exitcode.NATS, []string{"stream MIRROR", "mirror"}, "name the stream that it mirrors"},
		},
	} {
		t.Run(name, func(t *testing.T) { s.wantRefusal(t, tc.change, tc.want) })
	}
	if n := testkit.Value[int](t, s.url, "SELECT count(*)::int FROM pg_replication_slots WHERE slot_name = $1", s.slot(t)); n != 0 {
		t.Error("a slot was created although nothing can be published")
	}
	s.js = s.nats.JetStream(t)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := s.js.DeleteStream(ctx, "NARROW"); err != nil {
		t.Fatal(err)
	}
	s.wantRecovery(t, change{"TIDEGATE_SLOT_SNAPSHOT": "publish"})
}

func TestServerWithoutJetStreamIsRefused(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.runOnce(t)
	without := testkit.NATS(t, testkit.NATSConf("jetstream: false"))
	s.wantRefusal(t, change{"TIDEGATE_NATS_URL": without.URL()},
		refusal{exitcode.NATS, []string{without.Address(), "the server runs without it"}, "enable JetStream"})
	s.wantRecovery(t, nil)
}

func TestReplicasOnASingleServerAreRefused(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.insert(t, 3)
	s.wantRefusal(t, change{"TIDEGATE_SLOT_SNAPSHOT": "publish", "TIDEGATE_STREAMS": `[{"name": "OUTBOX", "replicas": 3}]`},
		refusal{exitcode.NATS, []string{"several replicas need a cluster"}, "set streams[].replicas to 1"})
	s.wantRecovery(t, change{"TIDEGATE_SLOT_SNAPSHOT": "publish"})
}

// TestBridgeWaitsForMissingClusterServers checks that the bridge retries: the missing servers may still be starting.
func TestBridgeWaitsForMissingClusterServers(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	p := s.launch(t, change{
		"TIDEGATE_HTTP_READY_GRACE": "100ms", "TIDEGATE_NATS_URL": testkit.StartNATSCluster(t).URL(),
		"TIDEGATE_STREAMS": `[{"name": "OUTBOX", "replicas": 5}]`,
	})
	wantRetries(t, p, "the cluster has too few servers")
	if !contains(p.Log(), `"hint":"start the missing servers`) {
		t.Error("the log has no hint")
	}
	stop(t, p)
}

func TestAccountWithoutJetStreamIsRefused(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t, testkit.NATSConf(`no_auth_user: app
		accounts { A { jetstream: enabled, users: [ {user: app, password: app} ] }, B { users: [ {user: plain, password: plain} ] } }`))
	s.runOnce(t)
	s.wantRefusal(t, change{"TIDEGATE_NATS_USER": "plain", "TIDEGATE_NATS_PASSWORD": "plain"},
		refusal{exitcode.NATS, []string{"JetStream", "not enabled for account"}, "enable JetStream"})
	s.wantRecovery(t, nil)
}
