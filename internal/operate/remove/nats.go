package remove

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/publish"
)

func (r *Removal) api() string { return source.API(r.conn) }

// natsServer returns the URL of the connected server, without credentials.
func (r *Removal) natsServer() string {
	u, err := url.Parse(r.conn.NATS().ConnectedUrl())
	if err != nil {
		return r.conn.NATS().ConnectedAddr()
	}
	return u.Scheme + "://" + u.Host
}

// may reports whether the NATS user may publish to a subject. It is true if that is not known, so that the step is tried.
func (r *Removal) may(subject string) bool {
	return r.grants == nil || r.grants.Publish.Allows(subject)
}

// command returns a command line for the program nats, which the user can run instead of a step. It may overwrite words.
func (r *Removal) command(words ...string) string {
	if domain := r.conn.JetStream().Options().Domain; domain != "" {
		words = append(words, "--js-domain", domain)
	}
	if name := r.source.Config.NATS.Context; name != "" {
		words = append(words, "--context", name)
	} else if r.resets() { // the default of that program may be another environment's server
		words = append(words, "--server", r.natsServer())
	}
	for i, word := range words {
		words[i] = shquote.Word(word)
	}
	return "nats " + strings.Join(words, " ")
}

// requestPurge sends a purge request itself. Conn.Purge knows only the bucket of parked rows, and the KV client of nats.go needs
// permissions that a bridge's user lacks.
func (r *Removal) requestPurge(ctx context.Context, subject string, request jetstream.StreamPurgeRequest) error {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	m, err := r.conn.NATS().RequestWithContext(ctx, r.api()+subject, body)
	if err != nil {
		return errorpolicy.FromNATS(fmt.Errorf("call %s: %w", subject, err))
	}
	var answer struct{ Error *jetstream.APIError }
	if err := json.Unmarshal(m.Data, &answer); err != nil {
		return errorpolicy.FromNATS(err)
	}
	if answer.Error != nil {
		return errorpolicy.FromNATS(answer.Error)
	}
	return nil
}

// nextRecord is Conn.Next for a bucket that may not exist.
func (r *Removal) nextRecord(ctx context.Context, pattern string, after uint64) (*publish.Message, error) {
	m, err := r.conn.Next(ctx, pattern, after)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	return m, errorpolicy.FromNATS(err)
}
