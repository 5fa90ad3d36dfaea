package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// emptyFlags returns those of the named flags that are given with an empty value, as by an unset variable of a script.
func emptyFlags(cmd *cobra.Command, names ...string) (empty []string) {
	for _, name := range names {
		if f := cmd.Flags().Lookup(name); f.Changed && f.Value.String() == "" {
			empty = append(empty, "--"+name)
		}
	}
	return empty
}

// refuseEmpty returns an error if there are empty flags. It is for commands that repeat, discard or delete what is selected.
func refuseEmpty(cmd *cobra.Command, empty []string) error {
	if len(empty) == 0 {
		return nil
	}
	return usage(cmd.CommandPath()+": the value of "+empty[0]+" is empty; nothing was changed",
		"give it a value, or leave out "+empty[0]+" if it should not limit the selection")
}

// refuseSeveral returns an error if several tables have an aggregate of this name. These are different aggregates, as of different tenants.
func refuseSeveral(aggregate string, tables []string) error {
	if len(tables) < 2 {
		return nil
	}
	return usage(fmt.Sprintf("select aggregate %q: several outboxes have it: %s", aggregate, new(units.Tables).Name(tables)),
		"write the outbox that you mean before it, such as --aggregate "+shquote.Word(tables[0]+":"+aggregate))
}

// warnOfEmpty is refuseEmpty for commands in which a wider selection does no harm.
func (s *settings) warnOfEmpty(empty []string) {
	for _, flag := range empty {
		s.errs.Warn("the value of " + flag + " is empty, so it does not limit the selection")
	}
}
