package doctor

import (
	"github.com/tidegate-cdc/tidegate/publish"
)

// cutsSubjects reports whether a server cuts a subject at its last @ when it delivers a consumer's message from another server.
func cutsSubjects(olderThan func(major, minor, patch int) bool) bool {
	if olderThan(2, 11, 0) {
		return olderThan(2, 10, 28)
	}
	return olderThan(2, 11, 2)
}

// atSign returns a finding if the connected server cuts subjects, and gets messages from other servers.
// It fails if there is a row whose subject has an @. Otherwise it warns.
func atSign(conn *publish.Conn, hasRow bool) []Finding {
	if conn == nil || natsIsStandalone(conn) || !cutsSubjects(conn.OlderThan) {
		return nil
	}
	level, seen := Warn, "in a cluster or as a leaf node, nats-server "+conn.ServerVersion()+" delivers a wrong subject if it contains @"
	if hasRow {
		level, seen = Fail, seen+", as that of a sampled row does"
	} else {
		seen += ", as an e-mail address does"
	}
	finding := found(level, seen, step(Do, "upgrade every nats-server to 2.11.2 or later, or to 2.10.28 or a later 2.10"))
	finding.Why = "tidegate and the package inbox restore such a subject. Other consumers get only a part of it, and their acknowledgement may be lost"
	return one(finding)
}
