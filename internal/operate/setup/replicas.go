package setup

import (
	"strconv"

	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/config"
)

// addReplicas gives the stream three replicas if it is new, and NATS is seen to have room for them. Otherwise the default stays, and
// doctor warns if that matters.
func (d *decision) addReplicas() {
	nats := d.facts.NATS
	namesNATS := d.options.Keys["nats.url"] != ""
	if !d.searched() && !namesNATS || !nats.CanReplicate {
		return
	}

	stream := map[string]string{"name": nats.Stream, "replicas": strconv.Itoa(fitness.SafeReplicas)}
	d.Draft.Streams = []config.DraftItem{{Values: stream}}
	d.note("NATS is a cluster, so stream " + nats.Stream + " gets 3 replicas. Events are then stored while any one server is down.")
}
