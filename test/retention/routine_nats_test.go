package retention_test

import (
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// streamHolds is the limit of a stream whose messages expire by count.
const streamHolds = 300

// mappedSubjects are those to which the server maps events. The bridge's user needs the permission for them.
const mappedSubjects = "mapped.>"

var allSubjects = []string{"outbox.>", "geo.>", "shop.>", mappedSubjects}

// natsChanges is the work of an administrator of NATS.
var natsChanges = []change{
	{name: "mapping", do: (*routine).mapSubjects},
	{name: "transform", do: func(r *routine) {
		r.editStream(r.streamName(), func(c *jetstream.StreamConfig) {
			c.SubjectTransform = &jetstream.SubjectTransformConfig{Source: ">", Destination: r.newName("stored") + ".>"}
		})
		r.killBridge()
	}},
	{name: "limits", do: func(r *routine) {
		r.editStream(r.streamName(), func(c *jetstream.StreamConfig) { c.MaxBytes, c.MaxMsgSize, c.Duplicates = 1<<28, 1<<16, 2*time.Second })
		r.editStream("KV_tidegate_parked", func(c *jetstream.StreamConfig) { c.MaxBytes = 1 << 26 })
	}},
	{name: "raise-limit", fits: func(s *scenario) bool { return s.expiry == expireByCount }, do: func(r *routine) {
		r.limitMessages(r.stream().Config.MaxMsgs + streamHolds)
	}},
	{name: "expire", fits: func(s *scenario) bool { return s.expiry == expireByAge }, do: (*routine).expireAll},
	{name: "stream-options", do: func(r *routine) {
		r.editStream(r.streamName(), func(c *jetstream.StreamConfig) {
			c.Description, c.Compression, c.AllowDirect, c.AllowAtomicPublish = "events", jetstream.S2Compression, !c.AllowDirect, !c.AllowAtomicPublish
			c.Subjects = append(c.Subjects, r.newName("other")+".>")
		})
	}},
	{name: "replicas", fits: withCluster, do: func(r *routine) {
		for _, name := range []string{r.streamName(), "KV_tidegate_parked", "KV_tidegate"} {
			if name != "KV_tidegate" || !r.Mode.Polls() {
				r.editStream(name, func(c *jetstream.StreamConfig) { c.Replicas = len(r.servers) })
				r.cluster.InSync(r, r.JS, name, timeout)
			}
		}
		r.cluster.MakeLeader(r, r.JS, r.streamName(), r.random.IntN(len(r.servers)))
	}},
	{name: "reload-nats", do: func(r *routine) { r.reloadNATS(testkit.NATSMaxPayload(pick(r.history, []int{1 << 17, 1 << 21}))) }},
	{name: "restart-nats", fits: func(s *scenario) bool { return !s.clustered }, do: func(r *routine) { r.servers[0].Restart(r) }},
}

func (r *routine) stream() *jetstream.StreamInfo { return r.streamNamed(r.streamName()) }

func (r *routine) streamNamed(name string) *jetstream.StreamInfo {
	var stream jetstream.Stream
	testkit.Eventually(r, timeout, func() bool {
		stream, _ = r.JS.Stream(r.Context(), name)
		return stream != nil
	}, "stream %s answers", name)
	return stream.CachedInfo()
}

func (r *routine) editStream(name string, edit func(*jetstream.StreamConfig)) {
	config := r.streamNamed(name).Config
	edit(&config)
	r.tell("stream %s is edited", name)
	_, err := r.JS.UpdateStream(r.Context(), config)
	r.must(err)
}

func (r *routine) reloadNATS(option testkit.NATSOption) {
	for _, server := range r.servers {
		server.Reload(r, option)
	}
}

// mapSubjects lets the server give every event another subject, which the stream takes too.
func (r *routine) mapSubjects() {
	r.deploy(settings{"streams[].subjects": allSubjects})
	const mappings = `mappings { "outbox.>": %[1]q, "geo.>": %[1]q, "shop.>": %[1]q }`
	r.reloadNATS(testkit.NATSConf(fmt.Sprintf(mappings, "mapped."+r.newName("region")+".>")))
	r.killBridge()
}

func (r *routine) limitMessages(most int64) {
	r.editStream(r.streamName(), func(c *jetstream.StreamConfig) { c.MaxMsgs, c.Discard = most, jetstream.DiscardOld })
}

// expireAll stands for the days after which max_age has removed every message. A bridge sees that limit before it is lifted.
func (r *routine) expireAll() {
	r.withoutWrites(func() {
		r.awaitSettled()
		r.stopBridge()
		r.editStream(r.streamName(), func(c *jetstream.StreamConfig) { c.MaxAge, c.Duplicates = time.Second, time.Second })
		testkit.Eventually(r, timeout, func() bool { return r.stream().State.Msgs == 0 }, "the messages expire")
		r.launchBridge()
		r.bridge.WaitReady(r, timeout)
		r.stopBridge()
		r.editStream(r.streamName(), func(c *jetstream.StreamConfig) { c.MaxAge = 0 })
	})
	r.startBridge()
}
