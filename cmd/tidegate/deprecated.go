package main

// This file holds the flags, values and JSON fields that are kept for users of earlier releases. docs/deprecated.md lists them.

import (
	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

func warnDeprecated(errs *screen.Screen, what, instead string) {
	errs.Warn(what + " is deprecated: " + instead)
}

// addNoWait adds --no-wait, which overrides --timeout. It takes cmd.PreRun.
func (r *parkedRequest) addNoWait(cmd *cobra.Command) {
	const instead = "use --timeout 0"
	noWait := cmd.Flags().Bool("no-wait", false, "deprecated: "+instead)
	cmd.PreRun = func(*cobra.Command, []string) {
		if *noWait {
			warnDeprecated(r.settings.errs, "--no-wait", instead)
			r.timeout = 0
		}
	}
}

// currentStates returns the values of --state with the deprecated ones replaced, or left out if no row can be in such a state.
func currentStates(errs *screen.Screen, given []string) (states []string) {
	for _, state := range given {
		switch state {
		case "held":
			warnDeprecated(errs, "--state held", "use --state waiting")
			states = append(states, string(parking.Waiting))
		case "retry", "discard", "releasing":
			warnDeprecated(errs, "--state "+state, "it selects no row; use --state parked,waiting for rows that are not yet released or discarded")
		default:
			states = append(states, state)
		}
	}
	return states
}

// problemJSON is a problem of the configuration, with its hint under the deprecated name too.
type problemJSON struct {
	config.Problem
	Mend string `json:"mend,omitempty"`
}

func problemsJSON(problems []config.Problem) []problemJSON {
	all := make([]problemJSON, len(problems))
	for i, p := range problems {
		all[i] = problemJSON{p, p.Hint}
	}
	return all
}

// findingJSON is a finding of tidegate accept, with what is lost under the deprecated name too.
type findingJSON struct {
	history.Finding
	GivenUp string `json:"given_up"`
}

func findingsJSON(findings []history.Finding) []findingJSON {
	all := make([]findingJSON, len(findings))
	for i, f := range findings {
		all[i] = findingJSON{f, f.Lost}
	}
	return all
}

// shownRowJSON is the row of tidegate parked show, with the deprecated fields.
type shownRowJSON struct {
	*render.RowContent
	ByReference bool   `json:"by_reference"` // its values are only in its table
	HoldsUp     int    `json:"holds_up"`     // how many later rows of its aggregate are waiting
	WhatToDo    string `json:"what_to_do"`
}

// shownRow returns the JSON of a row with its content. first is the number of the parked row that it waits behind, or 0.
func (p *parked) shownRow(r *parking.Row, first uint64) shownRowJSON {
	out := shownRowJSON{RowContent: render.Content(r, first), WhatToDo: whatToDo(r, first)}
	if !r.State.Unresolved() {
		return out
	}
	out.ByReference = len(r.Content.Columns) == 0
	for _, other := range p.rows {
		sameAggregate := r.Aggregate != "" && other.Aggregate == r.Aggregate
		if sameAggregate && other.State == parking.Waiting && other.Queue > r.Queue {
			out.HoldsUp++
		}
	}
	return out
}

// requestNote returns the deprecated field note of tidegate parked retry and discard.
func requestNote(answered bool) string {
	if answered {
		return ""
	}
	return "no bridge has finished it yet; the running or the next one will"
}
