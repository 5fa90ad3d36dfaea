package certfault

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"time"
)

// notice is how long before its expiry a certificate is due.
const notice = 14 * 24 * time.Hour

// Due returns the certificate of a chain that should be renewed by now, or nil. Of several, it returns the first to expire.
func Due(chain []*x509.Certificate, now time.Time) (due *x509.Certificate) {
	for _, c := range chain {
		if isDue(c, now) && (due == nil || c.NotAfter.Before(due.NotAfter)) {
			due = c
		}
	}
	return due
}

// isDue leaves out what a program renews: a short-lived certificate, and any other until its last third, when such programs act.
func isDue(c *x509.Certificate, now time.Time) bool {
	lifetime := c.NotAfter.Sub(c.NotBefore)
	shortLived := lifetime <= notice
	return !shortLived && c.NotAfter.Sub(now) < min(notice, lifetime/3)
}

// ReadChain returns the certificates in a PEM file. It leaves out what cannot be read.
func ReadChain(file string) (chain []*x509.Certificate) {
	text, _ := os.ReadFile(file)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			chain = append(chain, c)
		}
	}
	return chain
}

// IsOutOfDate reports whether the first certificate in a file has expired, or is not valid yet. It is false if there is none.
func IsOutOfDate(file string, now time.Time) bool {
	chain := ReadChain(file)
	return len(chain) > 0 && (now.Before(chain[0].NotBefore) || now.After(chain[0].NotAfter))
}
