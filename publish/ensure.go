package publish

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
)

// StreamConfig holds the settings of a stream that the bridge creates. A stream that exists keeps its own settings: the bridge only
// adds subjects.
type StreamConfig struct {
	Name string
	// Create allows the bridge to create the stream if it does not exist, and to add missing subjects.
	Create bool
	// Replicas is 0 to choose the number: three if NATS has room for them, also for all of Config.Planned.
	Replicas        int
	MaxAge          time.Duration
	DuplicateWindow time.Duration
	Storage         jetstream.StorageType
	// MaxBytes limits the size. 0 means no limit, or a size that fits if the account requires one.
	MaxBytes int64
	// NoBatches creates the stream without allow_atomic. With that setting, nats-server 2.11 keeps the stream offline after a rollback.
	NoBatches bool
	// BeforeChange, if set, is called before the stream is created or gets further subjects. Its error prevents that.
	BeforeChange func(context.Context) error
}

func (s StreamConfig) allowChange(ctx context.Context) error {
	if s.BeforeChange == nil {
		return nil
	}
	return s.BeforeChange(ctx)
}

// EnsureStream returns a stream that accepts all of the subjects. If s.Create is set, it creates the stream or adds the missing
// subjects. It never removes any. named means that a checkpoint records messages in the stream. If the stream is then missing, it
// was lost: it is not created again, and the error is a *LostError. A server without JetStream is a *RefusedError, and any other
// problem a *StreamError.
func (c *Conn) EnsureStream(ctx context.Context, s StreamConfig, subjects []string, named bool) (*Stream, error) {
	look := c.streamInfo
	if named {
		look = c.streamInfoTwice
	}
	info, err := look(ctx, s.Name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		info, err = c.makeStream(ctx, s, subjects, named)
	}
	if err != nil {
		return nil, withWildcardFix(streamError(s.Name, err), subjects)
	}
	if err := usable(&info.config); err != nil {
		return nil, err
	}
	if err := c.widenStream(ctx, s, info, subjects); err != nil {
		return nil, withWildcardFix(streamError(s.Name, err), subjects)
	}
	st := &Stream{Name: s.Name, conn: c, own: subjects, replyLen: len(c.nc.NewInbox()) + replyRest}
	st.recent = new(atomic.Pointer[recentMessage])
	st.take(&info.config)
	if st.Retention != jetstream.LimitsPolicy {
		c.log.Warn("stream deletes consumed messages: after a crash, rows may be published twice",
			"stream", st.Name, "retention", st.Retention.String())
	}
	return st, nil
}

// withWildcardFix names the cause if a stream is refused and one of its subjects begins with a wildcard. Such a subject overlaps
// those of the server itself, so no stream can get it. It changes the *StreamError inside err, and always returns err.
func withWildcardFix(err error, subjects []string) error {
	const codeInvalidConfig = 10052
	var (
		refused *StreamError
		api     *jetstream.APIError
	)
	i := slices.IndexFunc(subjects, func(s string) bool { return strings.HasPrefix(s, "*.") || s == ">" })
	if i < 0 || !errors.As(err, &refused) {
		return err
	}
	refusedByBridge := refused.Err == nil
	if refusedByBridge || (errors.As(err, &api) && api.ErrorCode == codeInvalidConfig) {
		refused.Reason += fmt.Sprintf("; subject %s begins with a wildcard, because streams[].subjects is not set", subjects[i])
		refused.Fix = "list the stream's subjects in streams[].subjects, such as [shop.>], or begin the subject template with a prefix, such as events."
	}
	return err
}

// made returns the configuration with which the stream is created.
func (s StreamConfig) made(subjects []string) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name:       s.Name,
		Subjects:   subjects,
		Retention:  jetstream.LimitsPolicy,
		Discard:    jetstream.DiscardNew, // a full stream must not delete acknowledged messages
		Storage:    s.Storage,
		Replicas:   max(s.Replicas, 1),
		MaxAge:     s.MaxAge,
		MaxBytes:   s.MaxBytes,
		Duplicates: s.DuplicateWindow,
		// Older servers ignore it.
		AllowAtomicPublish: !s.NoBatches,
	}
}

// makeStream creates the stream if mayMake allows it, and reads it back. Another client may have been faster, so the result can have other
// settings and subjects.
func (c *Conn) makeStream(ctx context.Context, s StreamConfig, subjects []string, named bool) (*streamInfo, error) {
	if err := mayMake(s, subjects, named); err != nil {
		return nil, err
	}
	if err := s.allowChange(ctx); err != nil {
		return nil, err
	}
	config := s.made(widen(nil, subjects...))
	config.AllowDirect = c.BehindLeaf() // see getMsg
	wanted := natstier.Store{Name: s.Name, Replicas: s.Replicas, Size: s.MaxBytes}
	err := c.createFitting(ctx, wanted, func(replicas int, at *jetstream.Placement, size int64) error {
		config.Replicas, config.Placement = replicas, at
		config.MaxBytes = size
		_, err := c.js.CreateStream(ctx, config)
		return err
	})
	if err != nil && !errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		return nil, err
	}
	c.log.Info("stream created", "stream", s.Name)
	return c.streamInfo(ctx, s.Name)
}

// mayMake returns an error if the stream must not be created: a checkpoint records messages in it, or s.Create is not set.
func mayMake(s StreamConfig, subjects []string, named bool) error {
	switch {
	case named:
		return &LostError{Stream: s.Name, Reason: "the stream does not exist any more, but the checkpoint records messages in it"}
	case !s.Create:
		return &StreamError{
			Stream: s.Name, Reason: "it does not exist",
			Fix: fmt.Sprintf("set create: true for it under streams, or create it with `nats stream add %s --subjects %s`",
				shquote.Word(s.Name), shquote.Quoted(strings.Join(subjects, ","))),
		}
	}
	return nil
}

// widenStream adds the missing subjects. The rest of the configuration stays as it is, unknown settings of newer servers included. It
// updates the configuration in info. Without s.Create, a missing subject is an error.
func (c *Conn) widenStream(ctx context.Context, s StreamConfig, info *streamInfo, subjects []string) error {
	wider, err := widened(s, info.config.Subjects, c.required(s, info.config.Subjects, subjects))
	if err != nil {
		return err
	}
	if len(wider) == len(info.config.Subjects) && allCovered(info.config.Subjects, wider) {
		return nil
	}
	if s.BeforeChange != nil {
		return c.widenOnceAllowed(ctx, s, info, subjects)
	}
	raw, err := json.Marshal(wider)
	if err != nil {
		return err
	}
	info.raw["subjects"] = raw
	var answer struct {
		Config jetstream.StreamConfig `json:"config"`
	}
	if err := c.call(ctx, "STREAM.UPDATE."+s.Name, info.raw, &answer); err != nil {
		return err
	}
	c.log.Info("stream subjects extended", "stream", s.Name, "subjects", wider)
	info.config = answer.Config
	return nil
}

// widenOnceAllowed calls s.BeforeChange, and then widenStream. It reads the stream again in between, because that call may wait. An update
// replaces the whole configuration, so it would undo what others have changed meanwhile.
func (c *Conn) widenOnceAllowed(ctx context.Context, s StreamConfig, info *streamInfo, subjects []string) error {
	if err := s.allowChange(ctx); err != nil {
		return err
	}
	now, err := c.streamInfo(ctx, s.Name)
	if err != nil {
		return err
	}
	*info = *now
	s.BeforeChange = nil
	return c.widenStream(ctx, s, info, subjects)
}

// widened returns has, extended so that it covers subjects. If subjects are missing and s.Create is not set, it returns an error.
func widened(s StreamConfig, has, subjects []string) (wider []string, err error) {
	wider = has
	for _, subject := range subjects {
		if wildcard.AnyCovers(wider, subject) {
			continue
		}
		if !s.Create {
			return nil, &StreamError{
				Stream: s.Name, Reason: fmt.Sprintf("none of its subjects covers %q", subject), LacksSubject: true,
				Fix: fmt.Sprintf("set create: true for it under streams, or add the subject with `nats stream edit %s`", shquote.Word(s.Name)),
			}
		}
		wider = widen(wider, subject)
	}
	return wider, nil
}

func allCovered(patterns, subjects []string) bool {
	return !slices.ContainsFunc(subjects, func(s string) bool { return !wildcard.AnyCovers(patterns, s) })
}

// usable returns an error for a stream that cannot store a message and acknowledge it, or that one full subject would block.
func usable(c *jetstream.StreamConfig) error {
	switch {
	case c.Mirror != nil:
		return &StreamError{Stream: c.Name, Reason: "it is a mirror and takes no messages", Fix: "name the stream that it mirrors"}
	case c.Sealed:
		return &StreamError{Stream: c.Name, Reason: "it is sealed and takes no messages", Fix: "name another stream"}
	case c.NoAck:
		return &StreamError{
			Stream: c.Name, Reason: "it does not acknowledge messages",
			Fix: fmt.Sprintf("`nats stream edit %s --ack`", shquote.Word(c.Name)),
		}
	case c.PersistMode == jetstream.AsyncPersistMode:
		return &StreamError{
			Stream: c.Name, Reason: "it acknowledges messages before it writes them (persist_mode async), so a killed server loses events",
			Fix: "name a stream that was created without --persist-mode=async; the mode of a stream cannot be changed",
		}
	case c.DiscardNewPerSubject: // the refused message would be retried without end, and hold up those of other subjects
		return &StreamError{
			Stream: c.Name, Reason: "it refuses messages while their subject is full (discard_new_per_subject), which would stop all aggregates",
			Fix: fmt.Sprintf("`nats stream edit %s --no-discard-per-subject --max-msgs-per-subject=-1`", shquote.Word(c.Name)),
		}
	}
	return nil
}

// lacksStorage reports whether a stream was refused because the account or the servers have too little storage that is not reserved.
// A cluster says so only in the text. refusal may be nil.
func lacksStorage(refusal *jetstream.APIError) bool {
	if refusal == nil {
		return false
	}
	return refusal.ErrorCode == codeNoStorage || refusal.ErrorCode == codeNoPeers && strings.Contains(refusal.Description, "insufficient storage")
}

// streamError wraps err in a *StreamError with a hint for the operator. Errors that have a hint already are returned unchanged.
func streamError(name string, err error) error {
	var (
		api     *jetstream.APIError
		ours    *StreamError
		lost    *LostError
		refused *RefusedError
	)
	if errors.As(err, &ours) || errors.As(err, &lost) || errors.As(err, &refused) {
		return err
	}

	e := &StreamError{Stream: name, Reason: err.Error(), Err: err}
	var code jetstream.ErrorCode
	if errors.As(err, &api) {
		e.Reason, code = api.Description, api.ErrorCode
	}

	switch {
	case code == codeSubjectOverlap:
		e.Fix = "another stream has some of these subjects: use that stream, or change its subjects or the subject template"
	case code == codeReplicasNeedCluster:
		e.Reason = "several replicas need a cluster, and this nats-server runs alone"
		e.Fix = "set streams[].replicas to 1, or make the server part of a cluster"
	case lacksStorage(api):
		e.Reason += ": each stream reserves its max_bytes, even while it is empty"
		e.Fix = "raise the server's max_file_store or the account's storage, or lower the max_bytes of other streams; " +
			"`nats account info` shows what the account has reserved. If " + sizingOf(name).key + " is set, a smaller size may fit"
	case code == codeMaxBytesTooHigh:
		e.Fix = "set " + sizingOf(name).key + " to a size that the account has room for; `nats account info` shows its limits"
	case code == natstier.Code:
		e.Fix = noTier
	case code == codeMaxStreams:
		e.Fix = "raise the account's max_streams, or ask the owners of its streams whether one can go; each KV bucket counts as a stream"
	case code == codeNoPeers:
		e.Reason = "the cluster has too few servers for its replicas: " + api.Description
		e.Fix = "start the missing servers, or lower streams[].replicas"
	case natsfault.Of(err) == natsfault.OldServer:
		e.Fix = natsfault.OldServer.Step()
	case natsfault.Of(err) == natsfault.NoHub, code == codeUnavailable, isAny(err, context.DeadlineExceeded, nats.ErrTimeout):
		e.Reason = "JetStream does not answer"
		e.Fix = natsfault.Of(err).Step()
	case isAny(err, jetstream.ErrJetStreamNotEnabled, jetstream.ErrJetStreamNotEnabledForAccount, nats.ErrNoResponders):
		e.Fix = natsfault.EnableJetStream
	}
	return e
}
