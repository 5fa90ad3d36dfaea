package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/waitlimit"
)

// limitWaits returns the context of a command. If the command only looks, its waits for locks and for silent servers are limited.
// A command that can take the start lock waits as long as PostgreSQL works, but not for an answer that was lost: it would keep every bridge out.
func limitWaits(cmd *cobra.Command) context.Context {
	ctx := cmd.Context()
	given := func(flag string) bool {
		value, _ := cmd.Flags().GetBool(flag) // false without that flag
		return value
	}

	name := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	switch name {
	case "status", "doctor", "console", "explain", "consumers", "consumers show", "init":
		return waitlimit.Brief().With(ctx)
	case "parked", "parked list", "parked show", "migrate status", "verify":
		if !given("repair") {
			return waitlimit.Long().With(ctx)
		}
	}

	onlyPlans := cmd.Flags().Lookup("yes") != nil && !given("yes")
	onlyPrints := given("dry-run") || given("once") || given("sql")
	if onlyPlans || onlyPrints {
		return waitlimit.Long().With(ctx)
	}

	if slices.Contains([]string{"recover", "replay", "accept", "remove", "verify"}, name) {
		return pgsession.WatchSilence(ctx, nil)
	}
	return ctx
}
