package setup

import (
	"fmt"
	"strconv"

	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/config"
)

// addReplicas gives a new stream three replicas if NATS is seen to have room for them, or those of the account's tier if it allows no single
// one. Otherwise the default stays, with a note wherever NATS may be a cluster.
func (d *decision) addReplicas() {
	nats := d.facts.NATS
	reached := nats.Stream != "" && d.searched()
	namesNATS := d.options.Keys["nats.url"] != ""
	if !reached && !namesNATS {
		return // the file's nats.url is yet to be set, and doctor looks there
	}
	if nats.Exists || nats.StandsAlone {
		return
	}

	if nats.TierReplicas > 0 {
		replicas := strconv.Itoa(nats.TierReplicas)
		d.setReplicas(replicas)
		d.note("The NATS account has no tier for one replica, so stream " + nats.Stream + " gets " + replicas + " replicas.")
		return
	}

	replicas := strconv.Itoa(fitness.SafeReplicas)
	if why := whyNoReplicas(nats); why != "" {
		d.note("A new stream keeps one replica, because " + why + ". " +
			"If NATS has room for it on three JetStream servers, set streams[].replicas to " + replicas + " before the first start.")
		return
	}

	d.setReplicas(replicas)
	d.note("NATS is a cluster, so stream " + nats.Stream + " gets " + replicas + " replicas. Events are then stored while any one server is down.")
}

func (d *decision) setReplicas(replicas string) {
	stream := map[string]string{"name": d.facts.NATS.Stream, "replicas": replicas}
	d.Draft.Streams = []config.DraftItem{{Values: stream}}
}

// whyNoReplicas returns what is missing from the proof that there is room for three replicas, or "".
func whyNoReplicas(nats NATS) string {
	switch {
	case nats.Fault != "":
		return "JetStream could not be asked: " + nats.Fault.Title()
	case !nats.IsMissing:
		return "JetStream could not be asked"
	case nats.Servers == 0:
		return "the JetStream servers could not be counted"
	case nats.Servers < fitness.SafeReplicas:
		return fmt.Sprintf("init saw only %d of the three JetStream servers that replicas need", nats.Servers)
	case !nats.AccountHasRoom:
		return "the account's limits show no room for three"
	}
	return ""
}
