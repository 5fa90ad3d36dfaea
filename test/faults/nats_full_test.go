package faults_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// fullFaults are faults in which JetStream accepts no more messages.
func fullFaults() []fault {
	disk := &smallDisk{}
	return []fault{
		{
			name: "stream full", description: "max_msgs or max_bytes is reached with discard new beside two bridges, and raised after the outage",
			short: 1, variants: 2, inject: fillStream, check: checkReady,
		},
		{
			name: "max_file_store reached", description: "the server may store half a megabyte more than it has, and is restarted with a larger limit after the outage",
			inject: fillServer, check: checkReady,
		},
		{
			name: "JetStream's disk full", description: "JetStream's filesystem is full; after the outage it is made larger, and the server is restarted",
			setUp: disk.setUp, inject: disk.fill, check: checkReady,
		},
	}
}

const unlimited = -1

func fillStream(tr *testRun) {
	tr.startStandby()
	stream, err := tr.JS.Stream(tr.Context(), env.Stream)
	if err != nil {
		tr.Fatal(err)
	}
	config, state := stream.CachedInfo().Config, stream.CachedInfo().State
	config.Discard = jetstream.DiscardNew
	if tr.round%2 == 1 {
		config.MaxMsgs = int64(state.Msgs) + 200
	} else {
		config.MaxBytes = int64(state.Bytes) + 100_000
	}
	refused := tr.bridge.Metric(tr, "tidegate_publish_retries_total", `reason="stream_full"`)
	tr.update(config)
	testkit.Eventually(tr, patience, func() bool {
		return tr.bridge.Metric(tr, "tidegate_publish_retries_total", `reason="stream_full"`) > refused
	}, "the stream is full")
	before, _ := tr.Stored()
	tr.waitOutage()
	if after, ok := tr.Stored(); !ok || after > before+5 { // messages of unequal size may still fit
		tr.Errorf("round %d: the full stream took %d messages", tr.round, after-before)
	}
	tr.awaitAdvice("max_bytes or max_msgs")
	config.MaxMsgs, config.MaxBytes = unlimited, unlimited
	tr.update(config)
}

func (tr *testRun) update(config jetstream.StreamConfig) {
	tr.Helper()
	if _, err := tr.JS.UpdateStream(tr.Context(), config); err != nil {
		tr.Fatal(err)
	}
}

// storedBytes returns how many bytes JetStream stores.
func (tr *testRun) storedBytes() uint64 {
	tr.Helper()
	account, err := tr.JS.AccountInfo(tr.Context())
	if err != nil {
		tr.Fatal(err)
	}
	return account.Store
}

func fillServer(tr *testRun) {
	refused := strings.Count(tr.NATS.Log(), limitReached)
	tr.NATS.Reconfigure(tr, testkit.NATSMaxFileStore(fmt.Sprint(tr.storedBytes()+512<<10)))
	testkit.Eventually(tr, patience, func() bool {
		return strings.Count(tr.NATS.Log(), limitReached) > refused
	}, "the server's limit is reached")
	tr.waitOutage()
	tr.awaitAdvice("max_file_store")
	tr.NATS.Reconfigure(tr, testkit.NATSMaxFileStore("8GB"))
}

// These are messages in the log of nats-server.
const (
	limitReached = "resource limits exceeded"
	diskFull     = "no space left on device"
)

// smallDisk is the filesystem that JetStream stores to.
type smallDisk struct {
	*testkit.SmallDisk
	size int
}

const diskSize = 256 << 20

func (d *smallDisk) setUp(t *testing.T, o *env.Options) func(*testRun) {
	t.Helper()
	d.size = diskSize
	d.SmallDisk = testkit.NewSmallDisk(t, d.size)
	o.NATS = append(o.NATS, testkit.NATSStore(d.Dir))
	return nil
}

func (d *smallDisk) fill(tr *testRun) {
	refused := strings.Count(tr.NATS.Log(), diskFull)
	d.resize(tr, d.size-int(d.Free(tr))+512<<10)
	testkit.Eventually(tr, patience, func() bool {
		return strings.Count(tr.NATS.Log(), diskFull) > refused
	}, "the disk is full")
	tr.waitOutage()
	tr.awaitAdvice("disk")
	d.resize(tr, diskSize)
	tr.NATS.Restart(tr)
}

func (d *smallDisk) resize(tr *testRun, bytes int) {
	tr.Helper()
	d.Resize(tr, bytes)
	d.size = bytes
}
