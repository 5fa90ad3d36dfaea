package recoveries_test

import (
	"regexp"
	"strings"
	"syscall"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// pasts are the ways in which the old rows get messages. Each leaves the source configured, and its bridge stopped.
var pasts = []struct {
	name string
	live func(*drawn)
}{
	{"none", (*drawn).publishFromTheStart},
	{"polled and removed", (*drawn).pollAndRemove},
	{"half copied", (*drawn).copyHalf},
	{"skipped and later published", (*drawn).skipAndPublish},
	{"skipped twice", (*drawn).skipTwice},
}

// The settings that configure takes. The last two are values of slot.snapshot.
const (
	polls     = "polling"
	publishes = "publish"
	skips     = "skip"
)

// rowsOfThePast is how many ordinary rows the outbox has before any bridge runs.
const rowsOfThePast = 8

// livePast writes the old rows, lets them get their messages, and publishes newer ones.
func (d *drawn) livePast() {
	if d.backdates {
		d.write(d.main, 2, backdated)
	}
	d.write(d.main, rowsOfThePast, ordinary)
	if d.loss == streamRestored {
		d.natsCopy = d.NATS.Backup(d)
		d.reconnect()
	}

	d.life(d)
	if !d.unfinished {
		d.runBridge(3)
	}
}

func (d *drawn) publishFromTheStart() { d.configure(d.choose(polls, publishes)) }

func (d *drawn) pollAndRemove() {
	d.configure(polls)
	d.runBridge(1)
	d.command("remove", "--yes", env.Source)
	d.configure(d.choose(skips, skips, polls))
}

// copyHalf kills a first start that a full stream holds up. The operator then skips the rest.
func (d *drawn) copyHalf() {
	const half = rowsOfThePast / 2
	d.configure(publishes)
	d.limitStream(half, jetstream.DiscardNew)
	bridge := d.Launch(d)
	testkit.Eventually(d, timeout, func() bool { return d.stream().CachedInfo().State.Msgs == half }, "the stream is full")
	bridge.Signal(d, syscall.SIGKILL)
	bridge.Wait(d, timeout)
	d.AwaitSessionsEnded(d)
	d.limitStream(-1, jetstream.DiscardOld)
	d.observe()

	d.configure(skips)
	d.unfinished = d.choose("started again", "started again", "left so") == "left so"
}

func (d *drawn) skipAndPublish() {
	d.configure(skips)
	d.runBridge(1)
	fromID := "verify --repair --from-id " + d.main.name + ":" + d.rows[1].id
	d.command(strings.Fields(d.choose("recover --yes --all", "verify --repair --all", fromID))...)
}

// skipTwice publishes rows between two times at which slot.snapshot is skip.
func (d *drawn) skipTwice() {
	d.configure(skips)
	d.runBridge(3)
	if d.choose("removed", "published meanwhile") == "removed" {
		d.command("remove", "--yes", env.Source)
		return
	}
	d.configure(publishes)
	d.command("verify", "--repair")
	d.configure(skips)
}

var sourceKeys = regexp.MustCompile(`(?m)^source: .*\n(^(poll|slot): .*\n)?`)

// configure sets the source kind, and slot.snapshot.
func (d *drawn) configure(setting string) {
	keys := "source: {name: app}\nslot: {snapshot: " + setting + "}\n"
	d.mode = env.Slot
	if setting == polls {
		keys, d.mode = "source: {name: app, kind: poll}\npoll: {published: mark}\n", env.Mark
	}
	d.Mode, d.Config = d.mode, sourceKeys.ReplaceAllString(d.Config, keys)
	d.tell("configured: %s", setting)
}

// runBridge starts a bridge, lets it publish some new rows, and stops it.
func (d *drawn) runBridge(rows int) {
	bridge := d.Start(d)
	last := d.write(d.main, rows, ordinary)
	testkit.Eventually(d, timeout, func() bool {
		d.observe()
		for _, r := range d.rows[last.number-rows:] {
			if len(r.messages) == 0 {
				return false
			}
		}
		return !d.mode.Polls() || testkit.Value[bool](d, d.URL, "SELECT count(*) = 0 FROM "+d.main.name+" WHERE "+d.main.mark()+" IS NULL")
	}, "the new rows are published")
	env.Stop(d, bridge)
	d.AwaitSessionsEnded(d)
	d.observe()
}

func (d *drawn) limitStream(messages int64, discard jetstream.DiscardPolicy) {
	config := d.stream().CachedInfo().Config
	config.MaxMsgs, config.Discard = messages, discard
	_, err := d.JS.UpdateStream(d.Context(), config)
	d.must(err)
}

// command runs a command that must succeed.
func (d *drawn) command(args ...string) {
	p := d.Program.Start(d, testkit.Call{Args: args, Config: d.Config, Env: d.Env})
	code := p.Wait(d, 2*timeout)
	d.tell("tidegate %s\n%s", strings.Join(args, " "), p.Log())
	if code != 0 {
		d.Fatalf("%s ends with %d:\n%s", args, code, p.Log())
	}
	d.AwaitSessionsEnded(d)
	d.observe()
}
