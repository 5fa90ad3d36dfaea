package certfault

import (
	"crypto/x509"
	"testing"
	"time"
)

func TestCertificateIsDueTwoWeeksAheadUnlessAProgramRenewsIt(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		lifetime, left int // days
		due            bool
	}{
		{365, 15, false},
		{365, 13, true},
		{90, 30, false},
		{90, 13, true},
		{90, -1, true},
		{30, 11, false},
		{30, 9, true},
		{14, 1, false},
		{1, 0, false},
	} {
		until := now.AddDate(0, 0, c.left).UTC()
		cert := &x509.Certificate{NotBefore: until.AddDate(0, 0, -c.lifetime), NotAfter: until}
		if due := Due([]*x509.Certificate{cert}, now) != nil; due != c.due {
			t.Errorf("%+v: due is %v", c, due)
		}
	}
}
