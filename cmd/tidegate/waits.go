package main

import "github.com/tidegate-cdc/tidegate/internal/pg/pgsession"

// waitsIf returns the waits of a command whose flags say whether it changes something. If it only looks, its waits are limited.
func waitsIf(changes bool, changing pgsession.Waits) pgsession.Waits {
	if changes {
		return changing
	}
	return pgsession.Long()
}
