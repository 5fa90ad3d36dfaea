package natsuser

import (
	"cmp"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
)

// JWT describes a user of a server in operator mode, as its .creds file does.
type JWT struct {
	Name    string
	Account string // the public key, which nsc takes in place of the name
	// Scope is the public key of the scoped signing key from which the user has its permissions, or "".
	Scope string
	// DeniedPublish and DeniedSubscribe hold the subjects that the JWT itself denies.
	DeniedPublish, DeniedSubscribe []string
}

// JWTOf returns the user of a connection, or nil if it logs in without a JWT.
func JWTOf(nc *nats.Conn) *JWT {
	if nc.Opts.UserJWT == nil {
		return nil
	}
	token, err := nc.Opts.UserJWT()
	if err != nil {
		return nil
	}
	claims, err := jwt.DecodeUserClaims(token)
	if err != nil {
		return nil
	}

	user := &JWT{
		Name: cmp.Or(claims.Name, claims.Subject), Account: cmp.Or(claims.IssuerAccount, claims.Issuer),
		DeniedPublish: claims.Pub.Deny, DeniedSubscribe: claims.Sub.Deny,
	}
	if claims.HasEmptyPermissions() { // any other user has limits, if only "unlimited"
		user.Scope = claims.Issuer
	}
	return user
}
