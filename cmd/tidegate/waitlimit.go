package main

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/process/waitlimit"
)

// limitWaits returns the context of a command. If the command only looks, its waits for locks and for silent servers are limited.
func limitWaits(cmd *cobra.Command) context.Context {
	ctx := cmd.Context()
	given := func(flag string) bool {
		value, _ := cmd.Flags().GetBool(flag) // false without that flag
		return value
	}

	switch strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ") {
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
	return ctx
}
