package pgsession

import "context"

type replicationKey struct{}

// ForReplication marks the context of a login for replication. A server may refuse that although it accepts the same login for SQL.
func ForReplication(ctx context.Context) context.Context {
	return context.WithValue(ctx, replicationKey{}, true)
}

// IsForReplication reports whether ctx has that mark.
func IsForReplication(ctx context.Context) bool { return ctx.Value(replicationKey{}) != nil }
