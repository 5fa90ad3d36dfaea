package remove

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The KV client of nats.go needs permissions that a bridge's user lacks, so these functions call the API of JetStream.

func (r *Removal) api() string { return source.API(r.conn) }

func (r *Removal) may(subject string) bool {
	return r.grants == nil || r.grants.Publish.Allows(subject)
}

// command returns a call of the program nats.
func (r *Removal) command(words ...string) string {
	if domain := r.source.Config.NATS.JetStreamDomain; domain != "" {
		words = append(words, "--js-domain", domain)
	}
	if name := r.source.Config.NATS.Context; name != "" {
		words = append(words, "--context", name)
	}
	for i, word := range words {
		words[i] = shquote.Word(word)
	}
	return "nats " + strings.Join(words, " ")
}

func (r *Removal) call(ctx context.Context, subject string, request, answer any) error {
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
	var refused struct{ Error *jetstream.APIError }
	if json.Unmarshal(m.Data, &refused) == nil && refused.Error != nil {
		return errorpolicy.FromNATS(refused.Error)
	}
	return errorpolicy.FromNATS(json.Unmarshal(m.Data, answer))
}

// entry is a revision of a checkpoint. That of a deleted one has no data.
type entry struct {
	Seq  uint64
	Data []byte
	Time time.Time
}

// checkpointEntry returns the last entry of a key or, for the pattern ">", the first entry after a revision. It is nil if there is none.
func (r *Removal) checkpointEntry(ctx context.Context, key string, after uint64) (*entry, error) {
	request := map[string]any{"last_by_subj": "$KV." + publish.Bucket + "." + key}
	if key == ">" {
		request = map[string]any{"next_by_subj": key, "seq": after + 1}
	}
	var answer struct{ Message *entry }
	err := r.call(ctx, "STREAM.MSG.GET."+checkpoints, request, &answer)
	if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil, nil
	}
	return answer.Message, err
}

// nextRecord is Conn.Next for a bucket that may not exist.
func (r *Removal) nextRecord(ctx context.Context, pattern string, after uint64) (*publish.Message, error) {
	m, err := r.conn.Next(ctx, pattern, after)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	return m, errorpolicy.FromNATS(err)
}
