package fitness

import (
	"context"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/publish"
)

// BeginsWithWildcard reports whether a subject has any first token, and so overlaps the server's own subjects.
func BeginsWithWildcard(subject string) bool { return strings.HasPrefix(subject, "*.") }

// OtherStream returns a stream other than own that takes messages of a subject, or "".
func OtherStream(ctx context.Context, conn *publish.Conn, own, subject string) (other string, err error) {
	names := conn.JetStream().StreamNames(ctx, jetstream.WithStreamListSubject(subject))
	for name := range names.Name() {
		if name != own {
			other = name
		}
	}
	return other, names.Err()
}
