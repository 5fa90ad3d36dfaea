// Package natsdial lets a test replace TCP for the connections of publish.Connect, without adding to that package's API.
package natsdial

import (
	"context"
	"net"
)

// Func opens a connection to a NATS server.
type Func func(network, address string) (net.Conn, error)

type key struct{}

// With returns a context with which publish.Connect uses dial, also to reconnect.
//
// The dialer travels in the context because publish is a public package: a field in its options could never be removed after a release,
// and only tests need one.
func With(ctx context.Context, dial Func) context.Context { return context.WithValue(ctx, key{}, dial) }

// From returns the function of With, or nil.
func From(ctx context.Context) Func {
	dial, _ := ctx.Value(key{}).(Func)
	return dial
}
