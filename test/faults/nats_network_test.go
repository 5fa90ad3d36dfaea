package faults_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// networkFaults are faults of the connections between the bridge and its two servers.
func networkFaults() []fault {
	cut, halfOpen, forGood, slow, narrow := &proxies{}, &proxies{}, &proxies{}, &proxies{}, &proxies{}
	silent := &takeover{}
	return []fault{
		{
			name: "connections cut", description: "all connections to PostgreSQL, to NATS, or to both are reset or closed several times, or refused during the outage",
			short: 2, manyRounds: true, variants: 6, setUp: cut.setUp, inject: cut.cut,
		},
		{
			name: "connections half-open", description: "PostgreSQL, NATS, or both are silent during the outage, on old and new connections; then the old ones are reset",
			short: 1, variants: 3, setUp: halfOpen.setUp, inject: halfOpen.silence,
		},
		{
			name: "connections half-open for good", description: "the connections to PostgreSQL or NATS become silent and are never reset, but new ones work; the fault ends when the bridge notices",
			variants: 2, setUp: forGood.setUpShortTimeout, inject: forGood.silenceForGood,
		},
		{
			name: "2 s latency", description: "everything takes 2 s longer in each direction, to PostgreSQL, NATS, or both, for the time of three outages",
			setUp: slow.setUp, inject: func(tr *testRun) { slow.slowDown(tr, 2*time.Second, 0) },
		},
		{
			name: "100 kB/s", description: "each connection to PostgreSQL, NATS, or both passes only 100 kB/s, less than is written, for the time of three outages; then the bridge catches up",
			rate: 3 * defaultRate, setUp: narrow.setUp, inject: func(tr *testRun) { narrow.slowDown(tr, 0, 100_000) },
		},
		{
			name: "slot taken over while NATS is silent", description: "a bridge's connections to NATS are silent for 6 s, and then deliver; meanwhile it loses its slot or its locks, and a second bridge takes over",
			short: 2, variants: 2, setUp: silent.setUp, inject: silent.takeOver, check: checkFormerStandsBy,
		},
	}
}

// proxies are the proxies in front of both servers.
type proxies struct{ postgres, nats *testkit.Proxy }

func (p *proxies) setUp(t *testing.T, o *env.Options) func(*testRun) {
	t.Helper()
	o.Through = func(pg, nats string) (string, string) {
		p.postgres, pg = testkit.ProxyURL(t, pg)
		p.nats, nats = testkit.ProxyURL(t, nats)
		return pg, nats
	}
	return nil
}

// setUpShortTimeout makes PostgreSQL free the slot before the bridge requests it again.
func (p *proxies) setUpShortTimeout(t *testing.T, o *env.Options) func(*testRun) {
	t.Helper()
	withShortWalsenderTimeout(t, o)
	return p.setUp(t, o)
}

// pick returns the proxy in front of PostgreSQL, the one in front of NATS, or both. Three rounds have each, and so have the three modes.
func (p *proxies) pick(tr *testRun) []*testkit.Proxy {
	all := []*testkit.Proxy{p.postgres, p.nats}
	switch n := (tr.round + int(tr.Mode)) % 3; n {
	case 0, 1:
		return all[n : n+1]
	}
	return all
}

func (p *proxies) cut(tr *testRun) {
	sides := p.pick(tr)
	if tr.round%2 == 0 {
		forEach(sides, (*testkit.Proxy).Refuse)
		tr.waitOutage()
		forEach(sides, (*testkit.Proxy).Heal)
		return
	}
	for range 1 + tr.random.IntN(5) {
		forEach(sides, []func(*testkit.Proxy){(*testkit.Proxy).Cut, (*testkit.Proxy).Close}[tr.random.IntN(2)])
		tr.wait(time.Duration(tr.random.Int64N(int64(500 * time.Millisecond))))
	}
}

func (p *proxies) silence(tr *testRun) {
	sides := p.pick(tr)
	forEach(sides, (*testkit.Proxy).Swallow)
	tr.waitOutage()
	forEach(sides, (*testkit.Proxy).Cut)
}

// silenceForGood returns when the bridge has noticed the silence. Data that was sent on the silent connections is lost.
func (p *proxies) silenceForGood(tr *testRun) {
	side, name := p.postgres, "postgres"
	if tr.round%2 == 0 {
		side, name = p.nats, "nats"
	}
	before := tr.bridge.Metric(tr, "tidegate_reconnects_total")
	began := time.Now()
	side.Swallow()
	side.Heal()
	testkit.Eventually(tr, patience, func() bool {
		return tr.bridge.Metric(tr, "tidegate_reconnects_total") > before
	}, "the bridge notices that %s is silent", name)
	tr.Logf("round %d: %s was found to be silent after %s", tr.round, name, time.Since(began).Round(time.Millisecond))
}

func (p *proxies) slowDown(tr *testRun, latency time.Duration, bytesPerSecond int) {
	sides := p.pick(tr)
	forEach(sides, func(p *testkit.Proxy) { p.Slow(latency, bytesPerSecond) })
	before, _ := tr.Stored()
	tr.wait(3 * tr.outage)
	testkit.Eventually(tr, patience, func() bool {
		after, _ := tr.Stored()
		if after == before && tr.Mode.Polls() && latency > 0 { // a round trip outlasts the lease of a batch
			status, _ := tr.bridge.Get(tr, "/readyz")
			return status == http.StatusServiceUnavailable
		}
		return after > before
	}, "a message is stored over the slow connection, or a polling bridge reports that it cannot publish")
	forEach(sides, func(p *testkit.Proxy) { p.Slow(0, 0) })
}

func forEach(sides []*testkit.Proxy, do func(*testkit.Proxy)) {
	for _, p := range sides {
		do(p)
	}
}

// takeover has a proxy in front of NATS for each of two bridges.
type takeover struct{ active, standby *testkit.Proxy }

// setUp starts the first bridge. Bridges that are launched later use the other proxy.
func (p *takeover) setUp(t *testing.T, o *env.Options) func(*testRun) {
	t.Helper()
	var other string
	o.Through = func(pg, nats string) (string, string) {
		p.standby, other = testkit.ProxyURL(t, nats)
		p.active, nats = testkit.ProxyURL(t, nats)
		return pg, nats
	}
	return func(tr *testRun) {
		tr.bridge = tr.Start(tr)
		tr.Env = map[string]string{"TIDEGATE_NATS_URL": other}
	}
}

// silence is shorter than the NATS client's timeout, so the connections survive it.
const silence = 6 * time.Second

func (p *takeover) takeOver(tr *testRun) {
	tr.startStandby()
	p.active.Pause()
	over := time.Now().Add(silence)
	tr.wait(500 * time.Millisecond)
	if tr.round%2 == 1 {
		tr.terminateSessions()
	} else {
		tr.stopPostgres()
		tr.PG.Start(tr)
	}
	tr.bridge, tr.standby = tr.standby, tr.bridge
	tr.awaitRecovery()
	tr.wait(time.Until(over))
	p.active.Resume()
	p.active, p.standby = p.standby, p.active
}
