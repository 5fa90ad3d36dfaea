package doctor

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/certfault"
	"github.com/tidegate-cdc/tidegate/publish"
)

// natsCertificates warns of certificates of the connection to NATS that expire soon.
func natsCertificates(conn *publish.Conn) []Finding {
	nc := conn.NATS()
	state, err := nc.TLSConnectionState()
	if err != nil {
		return nil
	}

	var own []*x509.Certificate
	if load := nc.Opts.TLSCertCB; load != nil { // it also knows the files of a natscli context
		pair, _ := load()
		own, _ = x509.ParseCertificates(slices.Concat(pair.Certificate...))
	}
	return expiring(certfault.NATS(), serverChain(state), own, time.Now())
}

// postgresCertificates is natsCertificates for PostgreSQL. The server's certificate counts only if the client verifies it.
func postgresCertificates(sql *pgx.Conn, cfg *config.Config) []Finding {
	conn, encrypted := sql.PgConn().Conn().(*tls.Conn)
	settings := sql.Config().TLSConfig
	if !encrypted || settings == nil {
		return nil
	}

	var server []*x509.Certificate
	if verifies := !settings.InsecureSkipVerify || settings.VerifyPeerCertificate != nil; verifies {
		server = serverChain(conn.ConnectionState())
	}
	own := certfault.ReadChain(config.TLSFile(cfg.Postgres.URL, "sslcert"))
	return expiring(certfault.Postgres(), server, own, time.Now())
}

// serverChain returns the certificates that a connection depends on. Of several chains, none is needed, so only the server's own counts then.
func serverChain(state tls.ConnectionState) []*x509.Certificate {
	if len(state.VerifiedChains) == 1 {
		return state.VerifiedChains[0]
	}
	return state.PeerCertificates[:min(1, len(state.PeerCertificates))]
}

func expiring(advice certfault.Server, server, own []*x509.Certificate, now time.Time) (all []Finding) {
	for _, side := range []struct {
		whose, renew string
		chain        []*x509.Certificate
	}{
		{"the server's certificate", advice.RenewServer(), server},
		{"the client certificate", advice.RenewClient(), own},
	} {
		due := certfault.Due(side.chain, now)
		if due == nil {
			continue
		}

		what, renew := side.whose, side.renew
		if due != side.chain[0] {
			what, renew = fmt.Sprintf("the CA %q of %s", due.Subject.CommonName, what), "replace that CA on both sides. Then "+renew
		}
		finding := found(Warn, what+" is valid only until "+due.NotAfter.UTC().Format("2006-01-02 15:04 UTC"), step(Do, "%s", renew))
		finding.Why = "after that, no new connection can be made, and the bridge stops at its next reconnect"
		all = append(all, finding)
	}
	return all
}
