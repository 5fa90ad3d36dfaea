package natsfault

import (
	"cmp"

	"github.com/tidegate-cdc/tidegate/internal/process/certfault"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
)

// EnableJetStream is the step for a server that certainly is the one to run JetStream.
const EnableJetStream = "enable JetStream: start nats-server with -js. If it has accounts, also set jetstream: enabled for this one"

// advice has no step for a certificate, because package certfault has it. Where two causes look the same, it names both.
var advice = map[Fault]struct{ title, step string }{
	NoAnswer: {"NATS cannot be reached", "check that NATS is running, and that nats.url is correct"},

	ExpiredCertificate:   {title: "the certificate of NATS has expired or is not valid yet, or a clock is wrong"},
	UntrustedCertificate: {title: "the certificate of NATS is not trusted"},
	CertificateName:      {title: "the certificate of NATS is for another name"},
	ClientExpired:        {title: "the client certificate for NATS has expired or is not valid yet, or a clock is wrong"},
	ClientRejected:       {title: "NATS rejects the TLS handshake"},

	TLSMismatch: {"only one side of the connection to NATS wants TLS", "one side wants TLS and the other does not; set nats.tls.ca, or use a tls:// URL"},
	TLSFirst:    {"NATS does not speak TLS from the first byte", "unset nats.tls.first, or set handshake_first on the server"},
	Login: {
		"NATS refuses the login",
		"correct or renew the credentials in nats.user, nats.token, nats.nkey_file or nats.creds_file. " +
			"The JWT of the user or of its account may also have expired or been revoked, or an auth callout may have failed: the log of nats-server says more",
	},
	LongLogin:       {"the login is too long for NATS", "raise max_control_line on each NATS server, and reload it. A JWT with many permissions needs more than the default of 4096"},
	ConnectionLimit: {"NATS accepts no more connections", "close other connections, or raise max_connections of the server or the account"},

	Subject: {"NATS refuses a subject", "the bridge's user lacks a permission, which tidegate doctor names: " + natsuser.GrantToBridge},
	NoHub: {
		"NATS has no link to the hub, or no JetStream answers in that domain",
		"check that the hub runs, that the leaf node has its link to it (see the leaf node's log), and that nats.jetstream_domain is the hub's domain",
	},
	NoQuorum: {
		"NATS has no quorum, or is electing a leader",
		"if this lasts, start the servers of the NATS cluster that are down, or restore the routes between them. A stream needs a majority of the servers that hold it",
	},
	NoJetStream: {
		"JetStream is switched off on the NATS server",
		EnableJetStream + ". If the server has switched it off by itself, its log says why. If a hub or other servers of a cluster provide JetStream, check that they run",
	},
	NoAccountJetStream: {
		"JetStream is switched off for its NATS account",
		"enable JetStream for the account, with jetstream: enabled in the configuration of nats-server, or with limits in its JWT",
	},
	OldServer: {
		"NATS keeps a stream offline that needs a newer nats-server",
		"start the newer version of nats-server again, and do not delete the stream. The older one's log names what it does not support. " +
			"To go back to 2.11 after that, first run for each stream of events: nats stream edit STREAM --force --no-allow-batch",
	},
	Unanswered: {
		"JetStream does not answer",
		"check that NATS is running at nats.url, that a leaf node has its link to the hub, and that a cluster has a quorum; tidegate doctor says which fails",
	},
}

// Title returns the fault as a clause, which quotes no error. It is "" for an unknown fault.
func (f Fault) Title() string { return advice[f].title }

// Step returns what to do, or "" for an unknown fault. That of Subject holds only for the bridge's user.
func (f Fault) Step() string {
	return cmp.Or(advice[f].step, certfault.NATS().Step(certfault.Fault(f)))
}

// IsNamed reports whether the fault is known, and says more than that something does not answer.
func (f Fault) IsNamed() bool { return f.Title() != "" && f != NoAnswer && f != Unanswered }

// IsOfJetStream reports whether the fault is the same for all users of an account that are connected.
func (f Fault) IsOfJetStream() bool {
	return f == NoHub || f == NoQuorum || f == NoJetStream || f == NoAccountJetStream || f == OldServer
}
