package main

import (
	"context"
	"fmt"
	"hash/fnv"
	"io"

	"github.com/nats-io/nats.go"
)

// digest returns a checksum of the subjects and bodies in the stream, which does not depend on their order. Reading them takes time, so it
// returns "" except after the first round of a whole spatial backlog.
func (p *pass) digest(ctx context.Context, f figures) (string, error) {
	if !p.spatial || p.round > 1 || f.Rows != p.rows {
		return "", nil
	}
	messages, err := readStream(ctx, p.js.Conn(), p.rows)
	if err != nil {
		return "", fmt.Errorf("read stream: %w", err)
	}
	return digestOf(messages), nil
}

func digestOf(messages []*nats.Msg) string {
	var sum uint64
	for _, m := range messages {
		hash := fnv.New64a()
		fmt.Fprintf(hash, "%s %s", m.Subject, m.Data)
		sum += hash.Sum64()
	}
	return fmt.Sprintf("%016x", sum)
}

// writeDigests says for each bridge whether it has published the same as the first.
func (s shapeReport) writeDigests(out io.Writer) {
	first := s.Contenders[0]
	want := first.Rounds[0].Digest
	for _, c := range s.Contenders[1:] {
		switch got := c.Rounds[0].Digest; {
		case got == "" || want == "":
		case got == want:
			fmt.Fprintf(out, "  %s and %s have published the same subjects and bodies\n", c.Name, first.Name)
		default:
			fmt.Fprintf(out, "  %s and %s have published DIFFERENT subjects or bodies\n", c.Name, first.Name)
		}
	}
}
