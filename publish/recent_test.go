package publish

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// A history mixes our messages with those of another writer, purges, and checks whose mark lags behind, as during a batch.
// It may begin with a message of ours that a limit has removed.
func TestAPurgeIsALossIfItRemovesAnAcknowledgedMessage(t *testing.T) {
	c := connect(t, startServer(t, nil))
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := newPurgeHistory(t, c, fmt.Sprint("S", seed))
			if seed%2 == 1 {
				h.storeAndDisplace()
			}
			h.run(rand.New(rand.NewPCG(seed, 0)))
		})
	}
}

type purgeHistory struct {
	*testing.T
	handle   jetstream.Stream
	verifier *Verifier
	// newest is our newest message, and reported the one that checks know of.
	newest, reported Mark
}

func newPurgeHistory(t *testing.T, c *Conn, name string) *purgeHistory {
	h := &purgeHistory{T: t}
	var err error
	h.handle, err = c.JetStream().CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{name}, MaxAge: 24 * time.Hour})
	h.must(err)
	s, err := c.OpenStream(t.Context(), name, []string{name})
	h.must(err)
	h.verifier = s.NewVerifier(Fingerprint{})
	h.must(h.verifier.Check(t.Context(), Mark{}))
	return h
}

func (h *purgeHistory) must(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

func (h *purgeHistory) store() {
	s, id, sent := h.verifier.stream, fmt.Sprint("after", h.newest.Seq), time.Now()
	ack, err := s.conn.JetStream().Publish(h.Context(), s.Name, nil, jetstream.WithMsgID(id))
	h.must(err)
	h.newest = Mark{Seq: ack.Sequence, MsgID: id}
	s.Acknowledged(h.newest, sent)
}

func (h *purgeHistory) storeAndDisplace() {
	s, config := h.verifier.stream, h.handle.CachedInfo().Config
	h.store()
	h.reported = h.newest
	putForeign(h.T, s.conn, s.Name)
	for _, config.MaxMsgs = range []int64{-1, 1, -1} {
		_, err := s.conn.JetStream().UpdateStream(h.Context(), config)
		h.must(err)
		h.must(h.verifier.Check(h.Context(), h.reported))
	}
}

func (h *purgeHistory) run(random *rand.Rand) {
	s := h.verifier.stream
	check := func() error {
		if random.IntN(2) == 0 {
			return h.verifier.Check(h.Context(), h.reported)
		}
		return h.verifier.QuickCheck(h.Context(), h.reported)
	}

	var holdsOurs, lostOurs bool
	var err error
	for step := 0; step < 7 && err == nil; step++ {
		switch action := []string{"ours", "ours", "theirs", "purge", "report", "check"}[random.IntN(6)]; action {
		case "ours":
			h.store()
			holdsOurs = true
		case "theirs":
			putForeign(h.T, s.conn, s.Name)
		case "purge":
			h.must(h.handle.Purge(h.Context()))
			lostOurs = holdsOurs
			err = check()
		case "report":
			h.reported = h.newest
		case "check":
			err = check()
		}
	}

	h.reported = h.newest
	for _, which := range []string{"the last check", "its repetition", "the next process"} {
		if which == "the next process" {
			reopened, err := s.conn.OpenStream(h.Context(), s.Name, []string{s.Name})
			h.must(err)
			h.verifier = reopened.NewVerifier(h.verifier.Fingerprint())
		}
		if err := check(); IsLoss(err) != lostOurs {
			h.Fatalf("%s returns %v; a message of ours was purged: %t", which, err, lostOurs)
		}
	}
}
