//go:build released

package main

import (
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/tidegate-cdc/tidegate/inbox"
)

// batchStore returns nil, which inbox.New refuses: the release has no batch handlers.
func batchStore(*pgxpool.Pool) inbox.Store { return nil }
