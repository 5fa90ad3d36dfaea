package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// leaveOutDropped lets the command go on without the outboxes that were dropped, and notes them for the output.
func (f *verifyFlags) leaveOutDropped(ctx context.Context, v *verify.Verifier) (err error) {
	if len(v.Source.Kept()) == 0 { // nothing is compared anyway
		return nil
	}
	defer f.settings.working("reading the outboxes")()
	f.dropped, err = v.LeaveOutDropped(ctx)
	return err
}

func (f *verifyFlags) printDropped(names *units.Tables) {
	if n := len(f.dropped); n > 0 {
		subject := fmt.Sprintf(units.Agree(n, "Outbox %s was", "%s were"), screen.Printable(names.Name(f.dropped)))
		f.settings.out.Verdict(screen.Bad, "", subject+" not compared: "+units.Agree(n, "the table was", "the tables were")+" dropped.")
	}
}

// printAllLeftOut names every outbox and table that a replay has not read.
func (f *verifyFlags) printAllLeftOut() {
	names := &units.Tables{InFull: true}
	f.printDropped(names)
	f.printLeftOut(names)
}

// withDropped returns the error of a result that lacks the dropped outboxes. found is that of the others, or nil. It comes first.
func (f *verifyFlags) withDropped(found error) error {
	n := len(f.dropped)
	if n == 0 {
		return found
	}
	err := fmt.Errorf("verify: %s dropped, and not compared", units.Count(n, "outbox was", "outboxes were"))
	if found != nil {
		return &exitcode.Error{Code: exitcode.Code(found), Err: errors.Join(found, err), Hint: exitcode.Hint(found)}
	}
	return &exitcode.Error{Code: exitcode.Found, Err: err, Hint: "tidegate doctor says when to remove " + units.Agree(n, "it", "them") + " from outboxes"}
}

// addDropped adds the dropped outboxes to a JSON result.
func (f *verifyFlags) addDropped(result map[string]any) {
	if len(f.dropped) > 0 {
		result["dropped"] = f.dropped
	}
}
