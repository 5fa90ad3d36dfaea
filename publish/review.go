package publish

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
)

// Review describes a stream, and what EnsureStream would do with it.
type Review struct {
	Exists bool
	// Subjects are those that the stream would have after EnsureStream. For a stream that does not exist yet, overlapping ones
	// are not merged here. It is nil if an existing stream is refused.
	Subjects []string
	// Config is the configuration that the stream has, or with which it would be created.
	Config jetstream.StreamConfig
	// Unsynced is set if the server acknowledges messages before it has written them (persist_mode async).
	Unsynced bool
	// Now is the server's time when it answered. It is zero before nats-server 2.10.
	Now time.Time
	// Refused is the error that EnsureStream would return before it changes anything, or nil. The server may still refuse the change.
	Refused error
}

// ReviewStream reports what EnsureStream would do, and changes nothing. named means that a checkpoint records messages in the stream, so
// that a missing stream is refused with a *LostError. Unlike EnsureStream, it does not ask a second time then (see ConfirmLoss).
//
// A refusal is in Review.Refused. An error means that the request failed, and that nothing is known about the stream.
func (c *Conn) ReviewStream(ctx context.Context, s StreamConfig, subjects []string, named bool) (*Review, error) {
	info, err := c.streamInfo(ctx, s.Name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return &Review{Subjects: subjects, Config: s.made(subjects), Refused: mayMake(s, subjects, named)}, nil
	}
	if err != nil {
		return nil, streamError(s.Name, err)
	}
	r := &Review{Exists: true, Config: info.config, Now: info.now}
	r.Unsynced = info.config.PersistMode == jetstream.AsyncPersistMode
	r.Refused = usable(&info.config)
	if r.Refused == nil {
		r.Subjects, r.Refused = widened(s, info.config.Subjects, c.required(s, info.config.Subjects, subjects))
	}
	return r, nil
}

// ReadCheckpoint returns a source's checkpoint, nil if there is none. It does not create the bucket, and does not compare later
// versions with this one, as Checkpoints does.
func (c *Conn) ReadCheckpoint(ctx context.Context, source string) (*Checkpoint, error) {
	cp, err := (&Checkpoints{conn: c}).Load(ctx, source)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	return cp, err
}

// CheckpointOf returns the checkpoint that belongs to a slot, under any source name; nil if there is none.
func (c *Conn) CheckpointOf(ctx context.Context, slot Identity) (cp *Checkpoint, err error) {
	err = c.walk(ctx, "KV_"+Bucket, ">", 0, math.MaxUint64, func(m *Message) bool {
		found, _, err := decodeCheckpoint(m.Data)
		if err == nil && found.Identity.SameSlot(slot) { // skip unreadable entries
			cp = found
		}
		return cp == nil
	})
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	return cp, err
}

// Grants holds what a server allows its user to publish and subscribe to. An empty Allow with Everything unset allows nothing.
type Grants struct {
	User, Account      string
	Publish, Subscribe Grant
}

// Grant holds the permissions for one direction, as subjects with wildcards.
type Grant struct {
	// Everything is set if there is no list of allowed subjects.
	Everything  bool
	Allow, Deny []string
}

// Allows reports whether all of subject, which may have wildcards, is allowed.
func (g Grant) Allows(subject string) bool {
	for _, d := range g.Deny {
		if wildcard.Intersect(d, subject) != "" {
			return false
		}
	}
	return g.Everything || wildcard.AnyCovers(g.Allow, subject)
}

// Grants asks the server for the permissions of the connection's user. This needs nats-server 2.10 or later, and permission to
// publish to InfoSubject. Without that, the error matches nats.ErrPermissionViolation, and Hooks.Refused is not called.
func (c *Conn) Grants(ctx context.Context) (*Grants, error) {
	type list struct {
		Allow []string `json:"allow"`
		Deny  []string `json:"deny"`
	}
	var answer struct {
		Data struct {
			User        string `json:"user"`
			Account     string `json:"account"`
			Permissions *struct {
				Publish   *list `json:"publish"`
				Subscribe *list `json:"subscribe"`
			} `json:"permissions"`
		} `json:"data"`
	}

	m, err := c.requestUserInfo(ctx)
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(m.Data, &answer); err != nil {
		return nil, err
	}

	grant := func(l *list) Grant {
		if l == nil {
			return Grant{Everything: true}
		}
		return Grant{Everything: len(l.Allow) == 0, Allow: l.Allow, Deny: l.Deny}
	}
	g := &Grants{User: answer.Data.User, Account: answer.Data.Account, Publish: Grant{Everything: true}, Subscribe: Grant{Everything: true}}
	if p := answer.Data.Permissions; p != nil {
		g.Publish, g.Subscribe = grant(p.Publish), grant(p.Subscribe)
	}
	return g, nil
}

// InfoSubject is the subject on which users request their own name, account and permissions.
const InfoSubject = "$SYS.REQ.USER.INFO"
