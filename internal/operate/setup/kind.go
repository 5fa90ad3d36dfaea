package setup

import (
	"cmp"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
)

// pollsWithoutDatabase reports whether a draft polls for which no database was searched. Only the provider can speak against a slot.
func (d *decision) pollsWithoutDatabase() bool {
	if d.askedKind != "" {
		return d.askedKind == "poll"
	}
	if d.provider == "" {
		return false
	}

	_, allowsSlots := grants.Title(d.provider)
	return !allowsSlots || grants.OnRequest(d.provider)
}

// chooseKind chooses between a slot and polling. The user comes first, then the provider, then the outboxes.
// It also sets d.provider. If it chooses a slot without being asked to, it skips the outboxes whose rows must wait.
func (d *decision) chooseKind() {
	signs := d.facts.Database.Signs
	d.provider = cmp.Or(d.provider, signs.Provider())

	if d.askedKind != "" {
		d.polls = d.askedKind == "poll"
	} else {
		d.kindNote = cmp.Or(whyProviderPolls(d.provider, signs), d.whyOutboxesPoll())
		d.polls = d.kindNote != ""
	}
	if d.polls {
		return
	}

	d.kindNote = walLevelNote(signs)
	if d.askedKind == "" {
		d.keep(detect.WithoutWaiting(d.withAssumedSlot()))
	}
}

// whyProviderPolls returns why the provider allows no slot, or "".
func whyProviderPolls(provider string, signs detect.Signs) string {
	title, allowsSlots := grants.Title(provider)
	if !allowsSlots {
		return title + " allows no logical replication slots, so the outboxes are polled (source.kind: poll)."
	}
	if grants.OnRequest(provider) && signs.Settings["wal_level"] != "logical" {
		return title + " has not enabled logical replication here, so the outboxes are polled (source.kind: poll). See docs/providers.md."
	}
	return ""
}

// whyOutboxesPoll returns why the outboxes need polling, or "". Published tables need a slot, and a former file keeps its kind.
func (d *decision) whyOutboxesPoll() string {
	if len(d.facts.Database.Tables) > 0 || d.facts.Former.Kind != "" {
		return ""
	}
	return detect.NeedPolling(d.withAssumedSlot())
}

// withAssumedSlot returns the outboxes for the choice of the source kind. With Force, it returns copies with Streamed set, which keeps them on a
// slot: a script may write its file at each start, and must not begin to mark or delete rows by itself.
// The exception is an outbox that is polled already and has rows that wait. If there is one, and no former file, nothing is assumed for any
// outbox.
func (d *decision) withAssumedSlot() []detect.Find {
	polled := func(outbox detect.Find) bool { return outbox.Polled && outbox.Waits != "" }
	polledBefore := d.facts.Former.Kind == "" && slices.ContainsFunc(d.outboxes, polled)
	if !d.options.Force || polledBefore {
		return d.outboxes
	}

	outboxes := slices.Clone(d.outboxes)
	for i, outbox := range outboxes {
		outboxes[i].Streamed = !polled(outbox)
	}
	return outboxes
}

// walLevelNote returns a note if wal_level is too low for a slot, or "".
func walLevelNote(signs detect.Signs) string {
	level := signs.Settings["wal_level"]
	raisesItself := level == "replica" && signs.Settings["server_version_num"] >= "190000"
	if level == "logical" || raisesItself {
		return ""
	}

	return "wal_level is " + level + ", and a slot needs logical, which takes a restart. " +
		"If that is not possible, set source.kind: poll by running init again with --force --source-kind poll, which overwrites the file."
}
