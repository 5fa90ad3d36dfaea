// Package gate holds writes to NATS back while a check is under way that must precede them. Work that usually only reads can then run
// beside that check. The gate travels in a context, and package publish passes it before it changes a stream or the bucket.
package gate

import "context"

type key struct{}

// With returns a context whose writes call wait first, and fail with its error. They also pass the gate of ctx.
func With(ctx context.Context, wait func() error) context.Context {
	return context.WithValue(ctx, key{}, func() error {
		if err := Pass(ctx); err != nil {
			return err
		}
		return wait()
	})
}

// Pass waits at the gate of ctx, if it has one. After an error, nothing may be written.
func Pass(ctx context.Context) error {
	if wait, _ := ctx.Value(key{}).(func() error); wait != nil {
		return wait()
	}
	return nil
}
