package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// errReported marks an error that the command has already printed in the requested format.
var errReported = errors.New("reported")

// report prints the error with which a command ends, and what to do about it. args are those of the command line.
func report(errs *screen.Screen, err error, args []string) {
	switch {
	case err == nil || errors.Is(err, errReported):
		return
	case errors.Is(err, context.Canceled):
		err = fmt.Errorf("stopped by a signal: %w", err)
	}
	text := pgquote.Printable(maskArguments(screen.Cause(err.Error()), args))
	if rest, repeats := strings.CutPrefix(text, "tidegate"); repeats && strings.IndexAny(rest, ": ") == 0 {
		text = strings.TrimLeft(rest, ": ")
	}
	if headline := incidentOf(err); headline != "" {
		errs.Labelled(screen.Bad, "tidegate: ", headline)
		errs.Advice(screen.Plain, "  details: ", text)
	} else {
		errs.Advice(screen.Bad, "tidegate: ", text)
	}
	printHint(errs, maskArguments(exitcode.Hint(err), args))
	if drift, is := errors.AsType[*slot.DriftError](err); is && drift.FixIsSQL {
		errs.Labelled(screen.Plain, "  role: ", "the SQL needs the owner of the publication and of its tables")
	}
}

func printHint(errs *screen.Screen, hint string) {
	if hint != "" {
		errs.Advice(screen.Plain, "  what to do: ", pgquote.Printable(hint))
	}
	if caution := sqlcaution.Of(hint); caution != "" {
		errs.Labelled(screen.Plain, "  caution: ", caution)
	}
}

// incidentOf returns what an error means for the user's events, or "" if it is not that of an incident.
func incidentOf(err error) string {
	if _, is := errors.AsType[*verify.UnusedStreamError](err); is {
		return ""
	}
	if lost, is := errors.AsType[*slot.LostError](err); is {
		return fmt.Sprintf("the slot %q is lost, so the events that the bridge had not read yet may be missing", lost.Slot)
	}
	if lost, is := errors.AsType[*publish.LostError](err); is {
		return "stream " + lost.Stream + " has lost messages that it had stored"
	}
	if _, is := errors.AsType[*history.DivergedError](err); is {
		return "the database is not in the state from which events were published, as after a restore, a failover or an upgrade"
	}
	if _, is := errors.AsType[*slot.DriftError](err); is && exitcode.Code(err) == exitcode.Drift {
		return "the publication or a table was altered, so events may be missing"
	}
	return ""
}

// maskArguments masks the arguments with a secret that a message repeats, such as a URL whose flag was forgotten.
func maskArguments(message string, args []string) string {
	for _, arg := range args {
		if _, value, found := strings.Cut(arg, "="); found && strings.HasPrefix(arg, "-") {
			arg = value
		}
		if masked := config.MaskMisplaced(arg); masked != arg && config.Address(arg) != arg {
			message = strings.NewReplacer(strconv.Quote(arg), masked, arg, masked).Replace(message)
		}
	}
	return message
}

func usage(what, hint string) error {
	return &exitcode.Error{Code: exitcode.Usage, Err: errors.New(what), Hint: hint}
}

// conclude ends a result whose verdict says what err says. The hint becomes the next step, and the error keeps only its exit code. With --json,
// err stays as it is.
func (s *settings) conclude(err error) error {
	if err == nil || s.json {
		return err
	}
	s.out.Next(exitcode.Hint(err))
	return &exitcode.Error{Code: exitcode.Code(err), Err: errReported}
}
