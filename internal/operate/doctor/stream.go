package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
)

// eachStream runs a check on every stream, as it is or as run would create it.
// findingOf is called only if s.info and s.review are set. Any other stream is "not checked".
func (f *Facts) eachStream(findingOf func(*stream) Finding) (all []Finding) {
	for _, s := range f.streams {
		switch {
		case s.err != nil:
			all = append(all, notChecked("the stream could not be read (stream)").of(s.name))
		case s.info == nil:
			all = append(all, notChecked("the stream does not exist (stream)").of(s.name))
		default:
			all = append(all, findingOf(s).of(s.name))
		}
	}
	return all
}

// checkStream reports whether run could use, create or extend each stream.
func checkStream(ctx context.Context, f *Facts) (all []Finding) {
	for _, s := range f.streams {
		all = append(all, f.stream(ctx, s).of(s.name))
	}
	return all
}

// stream returns the first reason for which run could not use the stream, or else what run would do with it. A lost stream and unknown subjects
// come before other refusals, because they have fixes of their own.
func (f *Facts) stream(ctx context.Context, s *stream) Finding {
	if s.err != nil {
		return couldNotCheck("the stream", s.err)
	}
	r := s.review
	if lost, is := errors.AsType[*publish.LostError](r.Refused); is {
		return found(Fail, lost.Reason, append([]Step{step(Do, "%s", lost.Hint())}, f.recover()...)...)
	}
	if lacksSubjects(f.nats, s) {
		return found(Fail, "a subject template begins with a placeholder, and streams[].subjects is not set: the stream cannot get "+strings.Join(s.subjects, ", "),
			step(Do, "list its subjects in streams[%d].subjects, such as [shop.>], or begin the template with a prefix, such as events.", streamAt(f.config, s.name)))
	}
	if r.Refused != nil {
		return refusedStream(f, s)
	}

	if other := overlappingStream(ctx, f.nats, f.refusals, s); other != "" {
		finding := found(Fail, fmt.Sprintf("stream %s has overlapping subjects, which nats-server does not allow", other),
			step(Config, "streams[%d].name: %s", streamAt(f.config, s.name), config.InlineYAML(other)))
		finding.Fix = append(finding.Fix, moveTo(f.source, f.outboxes, s.name, other)...)
		return finding
	}
	if other := inLocalDomain(ctx, f.nats, f.refusals, f.grants, s); other != "" {
		return found(Fail, fmt.Sprintf("stream %s in the JetStream domain of the connected server takes the same subjects, and would acknowledge events too", other),
			step(Do, "change outboxes[].subject, or ask the owner of that stream to give up the subjects"))
	}

	switch {
	case !r.Exists:
		return ok("it does not exist yet: tidegate run creates it with subjects %s", strings.Join(r.Subjects, ", "))
	case !s.covers():
		return ok("tidegate run will extend its subjects to %s", strings.Join(r.Subjects, ", "))
	}
	return ok("it covers %s, messages in it: %d (%s)", strings.Join(s.subjects, ", "), s.info.State.Msgs, units.Size(s.info.State.Bytes))
}

// refusedStream returns the finding for a stream that run would refuse.
func refusedStream(f *Facts, s *stream) Finding {
	r := s.review
	if !r.Exists {
		return found(Fail, "it does not exist, and streams[].create is false", withSubjects(s.subjects, step(NATS, "%s", addStreamCommand(f, s))))
	}
	if s.covers() {
		return found(Fail, cause(r.Refused), step(Do, "%s", publish.Explain(r.Refused)))
	}

	wider := s.withMissingSubjects()
	widen := edit(s.name, "subjects", shquote.Quoted(strings.Join(wider, ",")))
	return found(Fail, cause(r.Refused), withSubjects(wider, widen))
}

// lacksSubjects reports whether the stream would need a new subject that begins with a wildcard. That overlaps the server's own
// subjects, which only older servers allow.
func lacksSubjects(conn *publish.Conn, s *stream) bool {
	wild := slices.ContainsFunc(s.subjects, fitness.BeginsWithWildcard)
	return wild && s.needsNewSubjects() && !conn.OlderThan(2, 11, 0)
}

// needsNewSubjects reports whether the stream has to be created or extended.
func (s *stream) needsNewSubjects() bool { return !s.review.Exists || !s.covers() }

// covers reports whether the stream's present subjects cover everything that is published to it.
func (s *stream) covers() bool {
	has := publish.Stream{Subjects: s.review.Config.Subjects}
	return !slices.ContainsFunc(s.subjects, func(subject string) bool { return !has.Covers(subject) })
}

// withMissingSubjects returns the stream's subjects, and those that it lacks.
func (s *stream) withMissingSubjects() []string {
	has := publish.Stream{Subjects: slices.Clone(s.review.Config.Subjects)}
	for _, subject := range s.subjects {
		if !has.Covers(subject) {
			has.Subjects = append(has.Subjects, subject)
		}
	}
	return has.Subjects
}

// overlappingStream returns another stream that already has subjects which this one would be created with or extended by. It returns ""
// if it finds none. A failed request is no finding, because the bridge needs no permission for it, and its start reports an overlap too.
func overlappingStream(ctx context.Context, conn *publish.Conn, refused *refusals, s *stream) (other string) {
	if !s.needsNewSubjects() {
		return ""
	}
	for _, subject := range s.subjects {
		err := refused.ask(ctx, func(ctx context.Context) (err error) {
			other, err = fitness.OtherStream(ctx, conn, s.name, subject)
			return err
		})
		if err == nil && other != "" {
			return other
		}
	}
	return ""
}

// streamAt returns the index of a stream in streams[]. config.Load ensures that the stream of each outbox is listed.
func streamAt(cfg *config.Config, name string) int {
	return max(0, slices.IndexFunc(cfg.Streams, func(s config.Stream) bool { return s.Name == name }))
}

// addStreamCommand returns the command that creates a stream. Its replicas leave room for the others that are to be created by hand.
func addStreamCommand(f *Facts, s *stream) string {
	stores := slices.Clone(f.planned)
	for _, other := range f.streams {
		if other.err == nil && other.info == nil {
			c := f.config.Streams[streamAt(f.config, other.name)]
			stores = append(stores, natstier.Store{Name: other.name, Replicas: c.Replicas, Size: c.MaxBytes})
		}
	}

	c := f.config.Streams[streamAt(f.config, s.name)]
	command := fmt.Sprintf("nats stream add %s --defaults --subjects=%s --storage=file --discard=new --replicas=%d --max-age=%s --dupe-window=%s",
		shquote.Word(s.name), shquote.Quoted(strings.Join(s.subjects, ",")),
		planReplicas(f.nats, f.account, stores)[s.name], s.review.Config.MaxAge, s.review.Config.Duplicates)
	if c.MaxBytes > 0 {
		command += fmt.Sprint(" --max-bytes=", c.MaxBytes)
	}
	return command
}

// withSubjects returns a command that sets subjects, or advice if one has a comma, at which the nats CLI would split it.
func withSubjects(subjects []string, command Step) Step {
	if strings.Contains(strings.Join(subjects, " "), ",") {
		return step(Do, "set streams[].create: true, or give the stream these subjects through the JetStream API: %s", strings.Join(subjects, " "))
	}
	return command
}

func edit(name, flag string, value any) Step {
	return step(NATS, "nats stream edit %s --force --%s=%v", shquote.Word(name), flag, value)
}

// checkLimits checks for limits that delete acknowledged messages.
func checkLimits(_ context.Context, f *Facts) []Finding {
	return f.eachStream(func(s *stream) Finding {
		c := s.info.Config
		var bounds []string
		if c.MaxMsgs > 0 {
			bounds = append(bounds, fmt.Sprintf("max_msgs %d", c.MaxMsgs))
		}
		if c.MaxBytes > 0 {
			bounds = append(bounds, "max_bytes "+units.Size(c.MaxBytes))
		}
		if c.MaxMsgsPerSubject > 0 {
			bounds = append(bounds, fmt.Sprintf("max_msgs_per_subject %d", c.MaxMsgsPerSubject))
		}

		switch {
		case c.DiscardNewPerSubject:
			return notChecked("tidegate run refuses the stream (stream)")
		case len(bounds) == 0:
			return ok("no size limits")
		case c.Discard == jetstream.DiscardOld:
			return found(Warn, fmt.Sprintf("discard old with %s: a full stream deletes acknowledged messages, and this cannot be detected afterwards", strings.Join(bounds, ", ")),
				edit(s.name, "discard", "new"))
		case c.MaxMsgsPerSubject > 0:
			return found(Warn, fmt.Sprintf("max_msgs_per_subject %d: only the newest messages of each subject are kept, and the loss of others cannot be detected afterwards", c.MaxMsgsPerSubject),
				edit(s.name, "max-msgs-per-subject", -1))
		}
		return ok("discard new with %s: the bridge waits while the stream is full", strings.Join(bounds, ", "))
	})
}

// checkMaxAge compares a stream's max_age with retention.keep, and with the configured one. If none is configured, any limit is accepted.
func checkMaxAge(_ context.Context, f *Facts) []Finding {
	return f.eachStream(func(s *stream) Finding {
		age, keep := s.info.Config.MaxAge, f.config.Retention.Keep
		if age > 0 && keep > 0 && keep < age+day {
			return found(Fail, fmt.Sprintf("max_age is %s, but retention.keep only %s: rows would be deleted while they are still needed to compare them with the stream", age, keep),
				step(Config, "retention.keep: %s", age+day))
		}

		configured := f.config.Streams[streamAt(f.config, s.name)]
		want := configured.MaxAge
		expiresEarlier := age > 0 && configured.HasMaxAge() && (want == 0 || age < want)
		neverExpires := age == 0 && want > 0
		if expiresEarlier || neverExpires {
			return found(Warn, fmt.Sprintf("max_age is %s, but the configuration says %s: tidegate run does not change the limits of existing streams",
				durationOrUnlimited(age), durationOrUnlimited(want)), edit(s.name, "max-age", want))
		}

		if age == 0 && !configured.HasMaxAge() && mustFill(f.account, s) {
			return found(Warn, "it will have a size, but no max_age: one day it is full, and events wait in PostgreSQL until you make room",
				step(Config, "streams[%d].max_age: 168h", streamAt(f.config, s.name)), aside("events then expire after a week, read or not; with max_age: 0 the stream keeps all"))
		}
		return ok("max_age %s", durationOrUnlimited(age))
	})
}

// mustFill reports whether a stream that run is yet to create gets a size. For one that exists, checkAccount says how full it is.
func mustFill(info *jetstream.AccountInfo, s *stream) bool {
	account := natstier.Account{Info: info}
	_, tier := account.Tier(s.info.Config.Replicas)
	return !s.review.Exists && (s.info.Config.MaxBytes > 0 || tier.Limits.MaxBytesRequired)
}

func durationOrUnlimited(d time.Duration) string {
	if d == 0 {
		return "unlimited"
	}
	return d.String()
}

func checkRetention(ctx context.Context, f *Facts) []Finding {
	return f.eachStream(func(s *stream) Finding {
		c := s.info.Config
		if finding, drops := uncoveredEvents(ctx, f.nats, s); drops {
			return finding
		}
		switch c.Retention {
		case jetstream.WorkQueuePolicy, jetstream.InterestPolicy:
			return found(Warn, c.Retention.String()+": consumed messages are removed, so after a crash the bridge cannot see that a row was stored, and may store it again",
				step(Do, "publish to a new stream with retention limits, and make it the source of %s", s.name))
		case jetstream.LimitsPolicy:
		}
		return ok("limits: consumed messages stay in the stream")
	})
}

func checkDuplicates(_ context.Context, f *Facts) []Finding {
	return f.eachStream(func(s *stream) Finding {
		window := s.info.Config.Duplicates
		least := 4 * f.config.Publish.AckTimeout
		if window >= least {
			return ok("%s", window)
		}

		advised := max(least, 2*time.Minute)
		fix := edit(s.name, "dupe-window", advised)
		if !s.review.Exists {
			fix = step(Config, "streams[%d].duplicate_window: %s", streamAt(f.config, s.name), advised)
		}
		return found(Warn, fmt.Sprintf("%s, less than four times publish.ack_timeout (%s): a retry can come after the window, and the bridge then has to read the stream first", window, f.config.Publish.AckTimeout), fix)
	})
}

// checkBatches reports at most what would be faster, because nothing is wrong without batches.
func checkBatches(_ context.Context, f *Facts) []Finding {
	return f.eachStream(func(s *stream) Finding {
		switch {
		case !f.config.Streams[streamAt(f.config, s.name)].Batches:
			return ok("not used: streams[].batches is false")
		case f.nats.OlderThan(publish.BatchesSince()):
			return ok("not used with nats-server %s; 2.14.6 and later store the events of one busy aggregate several times as fast", f.nats.ServerVersion())
		case !s.info.Config.AllowAtomicPublish && s.review.Exists:
			return ok("not allowed. To store the events of one busy aggregate several times as fast: nats stream edit %s --allow-batch", shquote.Word(s.name))
		}
		return ok("allowed. Set streams[].batches to false if a stream of another account takes the same subjects")
	})
}

// checkSizes compares the largest allowed row with the largest allowed message.
func checkSizes(_ context.Context, f *Facts) []Finding {
	payload := int64(f.nats.MaxPayload())
	row := f.config.Publish.MaxRow
	all := f.eachStream(func(s *stream) Finding {
		limit := int64(s.info.Config.MaxMsgSize)
		if limit > 0 && limit < payload {
			return found(Warn, fmt.Sprintf("max_msg_size is %s, below the server's max_payload %s: a larger row is parked", units.Size(limit), units.Size(payload)),
				edit(s.name, "max-msg-size", -1))
		}
		return ok("max_msg_size is no lower than the server's max_payload")
	})
	if row <= payload {
		return append(all, ok("publish.max_row %s fits max_payload %s", units.Size(row), units.Size(payload)))
	}
	return append(all, ok("a row above %s (max_payload, with its headers) is parked, though publish.max_row is %s", units.Size(payload), units.Size(row)))
}
