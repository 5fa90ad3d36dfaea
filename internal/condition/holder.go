package condition

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

const askOwner = "this slot is not ours: ask its owner to let its reader catch up. Dropping it frees the WAL, but its reader then has to be set up again"

// aboutSlot returns a warning with the WAL that a slot retains, and with its holder. more continues the first sentence.
func (f *Facts) aboutSlot(r *slotmonitor.Report, more string) Finding {
	found := warning(r.Slot, retains(r)+more, askOwner)
	if c, known := firstCause(r); known {
		found.Hint = cmp.Or(stepAgainst(c), found.Hint)
	}
	found.Why, found.holder = f.holderOf(r), byTransaction(r)
	found.chatTitle = found.Title + ". " + found.Why
	found.symptom = r == f.Slot
	return found
}

func retains(r *slotmonitor.Report) string {
	return "slot " + r.Slot + " retains " + units.Size(r.Retained) + " of WAL"
}

// plainCauses replace the texts of causes that may quote an error.
var plainCauses = map[slotmonitor.Kind]string{
	slotmonitor.CauseDrift:       "the bridge has stopped, because its publication leaves rows out",
	slotmonitor.CauseNATSDown:    "the bridge cannot reach NATS",
	slotmonitor.CauseCommitWaits: "a commit waits for a synchronous standby",
	slotmonitor.CauseBridgeDown:  "no bridge reads the slot",
	slotmonitor.CauseNoSession:   "the bridge runs, but does not read the slot",
	slotmonitor.CauseSlow:        "the bridge is stuck, or does not keep up",
}

// holderOf says who holds the WAL of a slot. It quotes neither an error nor SQL.
func (f *Facts) holderOf(r *slotmonitor.Report) string {
	c, known := firstCause(r)
	switch {
	case known && c.Kind == slotmonitor.CauseNATSDown && f.natsFault() != "":
		return "Cause: " + f.natsFault().Title()
	case known:
		return "Cause: " + cmp.Or(plainCauses[c.Kind], c.Text)
	case !r.Active:
		return "Nothing reads this " + r.Type + " slot"
	case r == f.Slot || r.Holder == nil:
		return "The bridge reads the slot, and no other cause was found"
	}
	reader := fmt.Sprint("pid ", r.Holder.PID, " ", r.Holder.Application, " ", r.Holder.Address)
	return "The reader of this " + r.Type + " slot is behind: " + strings.TrimSpace(reader)
}

// firstCause returns the cause to fix first, unless that is only the lack of another program's reader. Another slot does not hold this one back.
func firstCause(r *slotmonitor.Report) (c slotmonitor.Cause, known bool) {
	if len(r.Causes) == 0 {
		return c, false
	}
	c = r.Causes[0]
	return c, c.Kind != slotmonitor.CauseOtherSlot && c.Kind != slotmonitor.CauseUnread
}

// byTransaction returns Finding.holder for a slot. Its other causes have findings of their own.
func byTransaction(r *slotmonitor.Report) string {
	if c, _ := firstCause(r); c.Kind == slotmonitor.CauseTransaction || c.Kind == slotmonitor.CausePrepared {
		return ", by a transaction"
	}
	return ""
}
