package natsfault

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func TestEachErrorHasItsFaultWithATitleAndAStep(t *testing.T) {
	unverified := func(err error) error { return &tls.CertificateVerificationError{Err: err} }
	alert := func(code tls.AlertError) error { return &net.OpError{Op: "remote error", Err: code} }

	for want, all := range map[Fault][]error{
		"":                   {errors.New("other"), &fs.PathError{Err: syscall.ENOENT}, jetstream.ErrStreamNotFound, context.Canceled},
		NoAnswer:             {nats.ErrNoServers, io.EOF, &net.OpError{Op: "dial", Err: context.DeadlineExceeded}, &net.DNSError{}},
		ExpiredCertificate:   {unverified(x509.CertificateInvalidError{Reason: x509.Expired})},
		UntrustedCertificate: {unverified(x509.UnknownAuthorityError{}), unverified(x509.CertificateInvalidError{Reason: x509.IncompatibleUsage})},
		CertificateName:      {unverified(x509.HostnameError{Certificate: &x509.Certificate{}})},
		ClientExpired:        {alert(45), Mark(io.EOF, ClientExpired)},
		ClientRejected:       {alert(42), alert(116)},
		TLSMismatch:          {nats.ErrSecureConnWanted},
		TLSFirst:             {tls.RecordHeaderError{}},
		Login:                {nats.ErrAuthorization, nats.ErrAuthExpired, nats.ErrAuthRevoked, nats.ErrAccountAuthExpired},
		ConnectionLimit:      {nats.ErrMaxAccountConnectionsExceeded},
		Subject:              {nats.ErrPermissionViolation},
		NoHub:                {Mark(nats.ErrNoResponders, NoHub)},
		NoQuorum:             {&jetstream.APIError{ErrorCode: codeNoLeader}, &jetstream.APIError{ErrorCode: codeStreamOffline}},
		OldServer:            {&jetstream.APIError{ErrorCode: 10194}},
		NoJetStream:          {jetstream.ErrJetStreamNotEnabled},
		NoAccountJetStream:   {jetstream.ErrJetStreamNotEnabledForAccount},
		Unanswered:           {nats.ErrNoResponders, context.DeadlineExceeded},
	} {
		for _, err := range all {
			if got := Of(fmt.Errorf("doing: %w", err)); got != want {
				t.Errorf("%v is %q, want %q", err, got, want)
			}
		}
		if hasAdvice := want.Title() != "" && want.Step() != ""; hasAdvice != (want != "") {
			t.Errorf("%q has the title %q and the step %q", want, want.Title(), want.Step())
		}
	}
}
