package doctor

// cutsSubjects reports whether a server cuts a subject at its last @ when it delivers a consumer's message from another server.
func cutsSubjects(olderThan func(major, minor, patch int) bool) bool {
	if olderThan(2, 11, 0) {
		return olderThan(2, 10, 28)
	}
	return olderThan(2, 11, 2)
}

// atSign returns a finding if the connected server cuts subjects, and gets messages from other servers.
func (f *Facts) atSign() []Finding {
	if f.natsIsStandalone() || !cutsSubjects(f.nats.OlderThan) {
		return nil
	}
	finding := found(Warn, "in a cluster or as a leaf node, nats-server "+f.nats.ServerVersion()+" delivers a wrong subject if it contains @, as an e-mail address does",
		step(Do, "upgrade every nats-server to 2.11.2 or later, or to 2.10.28 or a later 2.10"))
	finding.Why = "tidegate and the package inbox restore such a subject. Other consumers get only a part of it, and their acknowledgement may be lost"
	return one(finding)
}
