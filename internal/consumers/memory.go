package consumers

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// The record in NATS has up to mostRecorded histories, each smaller than historySize bytes.
const (
	mostRecorded = 100
	historySize  = 1 << 10
)

// memory holds histories by the key of their consumer.
type memory map[string]history

func (id Identity) key() string { return digest(id.Kind + " " + id.Stream + " " + id.Name) }

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:8])
}

// recall returns the newer of each history that the record in NATS or this process has. With an error, it still returns the latter.
func (r *Reader) recall(ctx context.Context, conn *publish.Conn) (memory, error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	recorded, err := records.ReadConsumers[memory](ctx, records.Of(r.Source, conn))
	all := memory{}
	maps.Copy(all, r.memory)
	for key, h := range recorded {
		if h.Look.At.After(all[key].Look.At) {
			all[key] = h
		}
	}
	return all, err
}

// compare completes the consumers from their histories, and returns the new histories. The history of a consumer that is not listed ends, unless
// some consumers of its kind could not be listed: it then stays until its last look is older than RememberedFor. A consumer whose position is
// unknown gets no new look.
func (s *survey) compare(before memory) memory {
	after := memory{}
	for key, h := range before {
		hidden := slices.ContainsFunc(s.Unseen, func(u Unseen) bool { return u.Kind == h.Kind })
		if hidden && s.At.Sub(h.Look.At) <= RememberedFor {
			after[key] = h.withoutOldLosses(s.At)
		}
	}
	watched := map[string]bool{}
	for _, c := range s.Consumers {
		if !c.ByURL {
			watched[c.key()] = true
		}
	}
	for _, c := range s.Consumers {
		key := c.key()
		if c.ByURL && watched[key] { // the history is of its namesake in the source's database
			continue
		}
		h := before[key].withoutOldLosses(s.At)
		if c.unknown == "" {
			h = h.extend(c, s.streams[c.Stream], s.At, s.reader.Records)
		}
		h.show(c, s.At)
		after[key] = h
	}
	return after
}

// worthRecording returns up to limit histories that another process needs: first those with a loss, then, in the order of all, those of
// consumers that may soon have one or are catching up. It returns nil if there are none. The consumers must have been judged.
func (m memory) worthRecording(all []*Consumer, limit int) memory {
	var keys []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		if m[key].hasLoss() {
			keys = append(keys, key)
		}
	}
	for _, c := range all {
		h := m[c.key()]
		flowing := c.State == Running && c.Level == OK && !h.Look.Stuck
		atRisk := h.Look.Oldest != 0 && !flowing
		if !h.hasLoss() && (atRisk || c.CatchingUp) {
			keys = append(keys, c.key())
		}
	}
	if len(keys) == 0 {
		return nil
	}
	chosen := memory{}
	for _, key := range keys[:min(len(keys), limit)] {
		chosen[key] = m[key]
	}
	return chosen
}

// record stores in NATS the histories that another process needs.
func (s *survey) record(ctx context.Context, m memory) error {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	limit := min(mostRecorded, s.conn.MaxPayload()/historySize)
	return records.WriteConsumers(ctx, records.Of(s.reader.Source, s.conn).Under(slotlock.None), m.worthRecording(s.Consumers, limit))
}
