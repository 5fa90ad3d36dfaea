package inbox

import (
	"fmt"
	"hash/fnv"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const maxPartitions = 1024

var partitionToken = regexp.MustCompile(`^\{partition:([1-9]\d{0,6})\}$`)

// resolvePartitions replaces {partition:N} in Subjects by a wildcard, and sets Partitions to N.
func (cfg *Config) resolvePartitions() error {
	cfg.Subjects = slices.Clone(cfg.Subjects)
	for i, subject := range cfg.Subjects {
		tokens := strings.Split(subject, ".")
		for j, token := range tokens {
			if !strings.Contains(token, "{partition") {
				continue
			}
			match := partitionToken.FindStringSubmatch(token)
			if match == nil {
				return fmt.Errorf("inbox: %q in Config.Subjects: want a whole token with a number of partitions, as in outbox.order.{partition:16}", subject)
			}
			n, _ := strconv.Atoi(match[1]) // a few digits
			if cfg.Partitions != 0 && cfg.Partitions != n {
				return fmt.Errorf("inbox: Config names both %d and %d partitions: use one number", cfg.Partitions, n)
			}
			cfg.Partitions = n
			tokens[j] = "*"
		}
		cfg.Subjects[i] = strings.Join(tokens, ".")
	}
	if cfg.Partitions < 0 || cfg.Partitions > maxPartitions {
		return fmt.Errorf("inbox: %d partitions in Config: use 1 to %d, which need not be the bridge's number", cfg.Partitions, maxPartitions)
	}
	return nil
}

// partitionOf hashes the id in an Event.aggregate as {partition:N} does. The subject is not consulted: an aggregate must stay in
// its partition if the bridge has another N, or had one when it published older events.
func partitionOf(aggregate string, n int) int {
	if part := strings.SplitN(aggregate, "/", 4); len(part) == 4 {
		if id, err := url.PathUnescape(part[3]); err == nil {
			aggregate = id
		}
	}
	h := fnv.New64a()
	_, _ = h.Write([]byte(aggregate)) // never fails
	return int(h.Sum64() % uint64(n))
}

// partition is a row of the table reader for a part of the aggregates.
type partition struct {
	Owner  string `json:"owner,omitempty"`
	Stream string `json:"stream"`
	Seq    uint64 `json:"seq"`
	Stored int64  `json:"stored"`
	Seen   uint64 `json:"seen"`
	// Marker is the sequence of a marker before which the owner has finished all events.
	Marker uint64 `json:"marker,omitempty"`
}

// covers reports whether the partition is finished up to m. In a restored stream, new messages have old sequences but later times.
func (p partition) covers(stream string, m streamPlace) bool {
	return p.Stream == stream && m.seq <= p.Seq && m.stored <= p.Stored
}

// hasReached reports whether all events of the partition before a marker are finished: it is past the marker, or its owner waits there.
func (p partition) hasReached(stream string, marker streamPlace) bool {
	if p.covers(stream, marker) {
		return true
	}
	return p.Stream == stream && p.Marker >= marker.seq
}

// earliest returns a position up to which all partitions are finished. If some are from before a restore of the stream, it matches
// no message, and session.open goes by its time. partitions must not be empty. Stream is "" if they are in different streams. Owner and
// Marker of the result mean nothing.
func earliest(partitions []partition) partition {
	first := partitions[0]
	for _, p := range partitions {
		first.Seq = min(first.Seq, p.Seq)
		first.Stored = min(first.Stored, p.Stored)
		first.Seen = min(first.Seen, p.Seen)
		if p.Stream != first.Stream {
			first.Stream = ""
		}
	}
	return first
}
