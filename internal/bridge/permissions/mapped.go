package permissions

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
	"github.com/tidegate-cdc/tidegate/publish"
)

// NATS checks a permission after it has mapped the subject, and tells no client its mappings. So a need that the permissions deny may be met all
// the same. Only an acknowledged event proves that. The proof is stored, because a standby or an idle bridge has no event to try.

// outcomes is what NATS has done with events whose subjects one set of permissions denies.
type outcomes struct {
	// Grant is the digestOf the permissions.
	Grant string `json:"grant"`
	// Accepted says, by the text of a need, whether its last event was acknowledged or refused.
	Accepted map[string]bool `json:"accepted,omitempty"`
}

func outcomesRecord(sourceName string) kvrecord.Record[outcomes] {
	key := parking.MappedKey(sourceName)
	return kvrecord.Record[outcomes]{Key: key, Holds: "the record of mapped subjects", Step: "delete it: " + kvrecord.DeleteCommand(key)}
}

func digestOf(g publish.Grant) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%t %q %q", g.Everything, slices.Sorted(slices.Values(g.Allow)), slices.Sorted(slices.Values(g.Deny))))
	return fmt.Sprintf("%x", sum[:16])
}

// listedSubjects returns streams[].subjects of all streams.
func listedSubjects(src *source.Source) (listed []string) {
	for _, s := range src.Config.Streams {
		listed = append(listed, s.Subjects...)
	}
	return listed
}

// mayBeMapped reports whether g allows a listed subject. The target of a mapping has to be one.
func mayBeMapped(g publish.Grant, listed []string) bool {
	return slices.ContainsFunc(listed, func(pattern string) bool { return !DeniesAll(g, pattern) })
}

// isMapped reports whether NATS accepts the events of n, although g denies them. A need that has had no event yet counts as mapped together
// with another one of all that lies within the same listed subject. Otherwise one quiet outbox would keep a publishing bridge unready.
// That is a guess, which untried names.
func (o outcomes) isMapped(n need, g publish.Grant, all []need, listed []string) bool {
	if len(o.Accepted) == 0 || o.Grant != digestOf(g) {
		return false
	}
	if accepted, tried := o.Accepted[n.String()]; tried {
		return accepted
	}
	return slices.ContainsFunc(listed, func(pattern string) bool {
		return n.isWithin(pattern) && slices.ContainsFunc(all, func(other need) bool { return o.Accepted[other.String()] && other.isWithin(pattern) })
	})
}

// untried returns the needs of all that count as mapped, although no event has shown it. NATS may refuse their first event.
func (o outcomes) untried(g publish.Grant, all []need, listed []string) (guessed []string) {
	for _, n := range deniedBy(g, all) {
		if o.isMapped(n, g, all, listed) && !o.Accepted[n.String()] {
			guessed = append(guessed, n.String())
		}
	}
	return guessed
}

// describeUntried says what is wrong with the result of untried, or returns "" if that is empty.
func describeUntried(guessed []string) string {
	if len(guessed) == 0 {
		return ""
	}
	return "the NATS user may not publish to " + units.List(guessed) + ", and no event has shown yet that NATS maps that to an allowed subject"
}

func (n need) isWithin(pattern string) bool {
	return !slices.ContainsFunc(n, func(own string) bool { return !wildcard.AnyCovers([]string{pattern}, own) })
}

// Mapped returns the patterns of events that g denies, and that count as mapped by NATS. doubt names those that no event has tried.
// Both are empty after an error.
func Mapped(ctx context.Context, conn *publish.Conn, src *source.Source, g publish.Grant) (mapped []string, doubt string) {
	needs, listed := needsOf(src, conn), listedSubjects(src)
	if !mayBeMapped(g, listed) || len(deniedBy(g, needs)) == 0 {
		return nil, ""
	}
	known, _, _ := outcomesRecord(src.Config.Source.Name).Read(ctx, conn)
	for _, n := range deniedBy(g, needs) {
		if known.isMapped(n, g, needs, listed) {
			mapped = append(mapped, n...)
		}
	}
	return mapped, describeUntried(known.untried(g, needs, listed))
}

func deniedBy(g publish.Grant, needs []need) []need {
	return slices.DeleteFunc(slices.Clone(needs), func(n need) bool { return !n.isDenied(g) })
}

// trial is what a Watcher knows about the needs that the present permissions deny.
type trial struct {
	outcomes
	denied []need
	// since is when the server first showed these permissions. An event that was sent earlier proves nothing about them.
	since time.Time
	// unsaved holds the outcomes that the record may lack.
	unsaved map[string]bool
}

// Acknowledged records that a stream has acknowledged an event, which was first sent at a time of the local clock. It takes no lock unless
// a denied need awaits its proof. w may be nil.
func (w *Watcher) Acknowledged(subject string, sent time.Time) {
	if w == nil || !w.awaitsProof.Load() {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if sent.After(w.trial.since) {
		w.noteOutcome(subject, true)
	}
}

// noteOutcome records what NATS has done with an event. The caller holds mu.
func (w *Watcher) noteOutcome(subject string, accepted bool) {
	t := &w.trial
	for _, n := range t.denied {
		if n.includes(subject) {
			t.Accepted[n.String()], t.unsaved[n.String()] = accepted, accepted
		}
	}
	w.updateAwaitsProof()
}

// updateAwaitsProof must follow each change of the trial. The caller holds mu.
func (w *Watcher) updateAwaitsProof() {
	w.awaitsProof.Store(slices.ContainsFunc(w.trial.denied, func(n need) bool { return !w.trial.Accepted[n.String()] }))
}

// beginTrial goes on with the trial, or begins another if the permissions have changed. It reports whether the record is of use.
func (w *Watcher) beginTrial(g publish.Grant, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if digest := digestOf(g); digest != w.trial.Grant {
		w.trial = trial{outcomes: outcomes{Grant: digest, Accepted: map[string]bool{}}, since: now, unsaved: map[string]bool{}}
	}
	w.trial.denied = deniedBy(g, w.needs)
	w.updateAwaitsProof()
	return len(w.trial.denied) > 0 && mayBeMapped(g, w.listed)
}

// shareOutcomes reads what other instances have recorded, and adds what this one has seen. After an error, the next check tries again.
// A damaged record is replaced. The caller holds asking.
func (w *Watcher) shareOutcomes(ctx context.Context, conn *publish.Conn) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	w.mu.Lock()
	record := outcomesRecord(w.sourceName)
	w.mu.Unlock()
	stored, version, err := record.Read(ctx, conn)
	if kvrecord.UnlessDamaged(err) != nil {
		return
	}

	w.mu.Lock()
	t := &w.trial
	if stored.Grant != t.Grant {
		stored = outcomes{}
	}
	maps.Copy(t.Accepted, stored.Accepted)
	maps.Copy(t.Accepted, t.unsaved)
	maps.DeleteFunc(t.unsaved, func(n string, accepted bool) bool {
		known, has := stored.Accepted[n]
		return has && known == accepted
	})
	w.updateAwaitsProof()
	next := outcomes{Grant: t.Grant, Accepted: maps.Clone(t.Accepted)}
	// Refusals alone say no more than the permissions.
	isNews := len(t.unsaved) > 0 && (len(stored.Accepted) > 0 || slices.Contains(slices.Collect(maps.Values(t.Accepted)), true))
	w.mu.Unlock()

	if isNews {
		_, _ = record.Write(ctx, slotlock.None, conn, next, version) // the outcomes stay unsaved until a read shows them
	}
}
