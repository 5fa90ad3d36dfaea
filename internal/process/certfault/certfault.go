// Package certfault names why a certificate is not accepted, and what to do. PostgreSQL and NATS get the same advice.
package certfault

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
)

// Fault is why one side does not accept the other's certificate. The values are served in JSON.
type Fault string

// The faults. A certificate that is not valid yet counts as expired.
const (
	Expired        Fault = "expired_certificate"
	Untrusted      Fault = "untrusted_certificate"
	OtherName      Fault = "certificate_name"
	ClientExpired  Fault = "expired_client_certificate"
	ClientRejected Fault = "rejected_client_certificate"
)

// alertExpired is certificate_expired of RFC 8446, section 6.
const alertExpired = tls.AlertError(45)

// Of returns the fault of a failed connection, or "" if it is not about a certificate.
func Of(err error) Fault {
	if peer, is := errors.AsType[*net.OpError](err); is && peer.Op == "remote error" {
		if peer.Err.Error() == alertExpired.Error() { // the type of a received alert is not exported
			return ClientExpired
		}
		return ClientRejected
	}

	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case isInvalid && invalid.Reason == x509.Expired:
		return Expired
	case errors.As(err, new(x509.HostnameError)):
		return OtherName
	case isInvalid, errors.As(err, new(x509.UnknownAuthorityError)), errors.As(err, new(*tls.CertificateVerificationError)):
		return Untrusted
	}
	return ""
}

// Server holds the words for one server's settings.
type Server struct{ name, url, ca, pair string }

// NATS returns the words for NATS.
func NATS() Server {
	return Server{name: "nats-server", url: "nats.url", ca: "nats.tls.ca", pair: "nats.tls.cert and nats.tls.key"}
}

// Postgres returns the words for PostgreSQL.
func Postgres() Server {
	return Server{name: "PostgreSQL", url: "postgres.url", ca: "sslrootcert in postgres.url", pair: "sslcert and sslkey in postgres.url"}
}

// Step returns what to do about a fault, or "" for an unknown one.
func (s Server) Step(f Fault) string {
	switch f {
	case Expired:
		return s.RenewServer() + ". If that certificate and its CA are within their dates, correct the clock of the machine that connects"
	case ClientExpired:
		return s.RenewClient() + ". If that certificate and its CA are within their dates, correct the server's clock"
	case Untrusted:
		return "set " + s.ca + " to the CA that signed the server's certificate"
	case OtherName:
		return "use a host name of the server's certificate in " + s.url
	case ClientRejected:
		return "set " + s.pair + " to a valid certificate signed by the server's CA. The log of " + s.name + " says why it has rejected the TLS handshake"
	}
	return ""
}

// RenewServer returns the step that replaces the server's certificate.
func (s Server) RenewServer() string {
	return "renew the server's certificate, and reload " + s.name + ", which keeps the old one until then"
}

// RenewClient returns the step that replaces the client's certificate.
func (s Server) RenewClient() string { return "renew the client certificate (" + s.pair + ")" }
