package recoveries_test

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// Each seed draws how old rows got their messages, and an incident that destroys those. A bridge runs only while it has rows to publish, so a
// seed is cheap. SEED is the first seed, and SEEDS their number. UPGRADE_FROM is a program that runs everything before the incident.
func TestDestroyedMessagesComeBackAfterAnyPast(t *testing.T) {
	t.Parallel()
	first, seeds := setting(t, "SEED", 1), uint64(2)
	if os.Getenv(allEnv) != "" {
		seeds = setting(t, "SEEDS", 20)
	}
	part := testkit.PartOf(t)
	for seed := first; seed < first+seeds; seed++ {
		part.Run(fmt.Sprint("past-", seed), func(t *testing.T) {
			t.Parallel()
			d := newDrawn(t, seed)
			defer d.close()

			today := d.Program
			if path := os.Getenv("UPGRADE_FROM"); path != "" {
				d.Program = testkit.ProgramAt(t, path)
			}
			d.livePast()
			d.Program = today

			d.destroyMessages()
			announced := d.recoverOnce()
			d.report(d.leftOutSilently(announced))
			d.followAdvice(announced)
			for _, row := range d.lacking() {
				t.Errorf("%s has no message, although the operator has done what recover has printed", row)
			}
			d.report(d.doubles(newRecovery(true, true)))
		})
	}
}

func setting(t *testing.T, name string, otherwise uint64) uint64 {
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), fmt.Sprint(otherwise)), 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// drawn is a system whose past and incident a seed has chosen.
type drawn struct {
	*system
	life    func(*drawn)
	dismiss bool // the operator adds --dismiss
	// unfinished means that the incident meets a first start which was killed.
	unfinished bool
	// loss is the name of the incident.
	loss string
}

func newDrawn(t *testing.T, seed uint64) *drawn {
	h := history{name: fmt.Sprint("past-", seed), kind: "poll"}
	h.fix = func(v *variant) { // configure chooses the source kind
		*v = variant{mode: env.Mark, replicas: 1, mapped: v.mapped, undated: v.undated, backdates: v.backdates}
	}
	d := &drawn{system: newSystem(t, h, seed)}

	// Any run of seeds has each past equally often.
	p := pasts[seed%uint64(len(pasts))]
	d.life, d.dismiss = p.live, d.random.IntN(5) == 0
	d.loss = d.choose(streamPurged, streamPurged, streamDeleted, streamDeleted, streamRestored, natsWiped)
	d.tell("past: %s; dismiss: %t", p.name, d.dismiss)
	t.Logf("%s, then %s", p.name, d.loss)
	return d
}

// destroyMessages causes the incident. Sometimes the slot is dropped too.
func (d *drawn) destroyMessages() {
	d.tell("incident: %s", d.loss)
	incidents[slices.IndexFunc(incidents, func(i incident) bool { return i.name == d.loss })].cause(d.system)
	if !d.mode.Polls() && d.choose("the slot stays", "the slot stays", "the slot stays", "and no slot") == "and no slot" {
		dropSlot(d.system)
	}
	if len(d.lacking()) == 0 {
		d.Fatal("the incident has destroyed no message")
	}
	d.write(d.main, 2, ordinary)
}

// recoverOnce runs recover --yes, and returns what it has announced as not restored. If the plan leaves a first start to the bridge, the
// operator starts that, and recovers again if it reports a gap.
func (d *drawn) recoverOnce() []announcement {
	flags := []string{"--yes"}
	if d.dismiss {
		flags = append(flags, "--dismiss")
	}
	code, p := d.runRecover(flags...)
	if p.has("start") {
		d.runBridge(1)
		if !d.HasOpenGap(d) {
			return p.Lost
		}
		code, p = d.runRecover(flags...)
	}
	if code != 0 {
		d.Fatalf("recover --yes ends with %d", code)
	}
	return p.Lost
}

// lacking returns the rows whose message an incident has destroyed, and that have no other. No row is ever deleted here.
func (d *drawn) lacking() []*row {
	d.observeAll()
	return slices.DeleteFunc(slices.Clone(d.rows), func(r *row) bool {
		return len(r.messages) == 0 || slices.ContainsFunc(r.messages, func(m *message) bool { return m.held })
	})
}

// leftOutSilently returns a fault if more rows lack their message than the command has counted, with a way to publish them. A count that
// calls its rows unaffected tells the operator to do nothing, and so covers none.
func (d *drawn) leftOutSilently(announced []announcement) (faults []string) {
	counted, marked := 0, 0
	for _, a := range announced {
		if d.wayToPublish(a) != nil && !strings.Contains(a.What, "No known incident") {
			counted += a.Rows
		}
		if a.Kind == "done_before" {
			marked += a.Rows
		}
	}
	lacking := d.lacking()
	if len(lacking) > counted {
		faults = append(faults, fmt.Sprintf("%d rows have lost their message, but recover has counted %d: %v", len(lacking), counted, lacking))
	}

	// The manual promises more for rows of the last day, if a bridge has finished its first start and NATS still has its records.
	recent := slices.DeleteFunc(lacking, func(r *row) bool { return r.nature == backdated })
	hasRecords := !d.unfinished && d.loss != natsWiped && !d.bucketsRestored
	if hasRecords && !d.dismiss && len(recent) > marked {
		faults = append(faults, fmt.Sprintf("recover has not restored rows of the last day: %v", recent))
	}
	return faults
}

// wayToPublish returns the command that an announcement names, or nil.
func (d *drawn) wayToPublish(a announcement) []string {
	switch {
	case a.Rows == 0:
	case strings.Contains(a.What, "verify --repair --from-id "+d.main.name+":ID"):
		return []string{"verify", "--repair", "--from-id", d.main.name + ":" + d.rows[0].id}
	case strings.Contains(a.What, "--all"):
		return []string{"recover", "--yes", "--all"}
	}
	return nil
}

// followAdvice runs the commands that recover has named, as long as rows lack their message.
func (d *drawn) followAdvice(announced []announcement) {
	for _, a := range announced {
		if command := d.wayToPublish(a); command != nil && len(d.lacking()) > 0 {
			d.runJSON(new(any), command...)
		}
	}
}
