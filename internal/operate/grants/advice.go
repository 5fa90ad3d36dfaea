package grants

import (
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Title returns the full name of a service; "" if it is unknown. slots is false if the service allows no logical replication
// slots.
func Title(name string) (title string, slots bool) {
	if i := slices.IndexFunc(providers, func(p provider) bool { return p.name == name }); i >= 0 {
		return providers[i].title, !providers[i].noSlots
	}
	return "", false
}

// OnRequest reports whether only the service's support can enable slots. Then only the server can say whether it has them.
func OnRequest(name string) bool { return providerNamed(name).role == bySupport }

// OwnRole returns a role by which a service can be recognized, or "".
func OwnRole(name string) string { return providerNamed(name).sign }

// Prepare returns how to enable logical decoding, line by line.
func Prepare(name string) []string { return providerNamed(name).prepare }

// Mind returns what else to consider when running a slot on the service.
func Mind(name string) []string { return providerNamed(name).mind }

// LetReplicate returns the statement that allows an existing role to read slots; "" if SQL cannot do that.
func LetReplicate(name, role string) string {
	switch providerNamed(name).role {
	case byMembership:
		return "GRANT rds_replication TO " + pgquote.Ident(role)
	case byConsole, bySupport:
		return ""
	case byAttribute:
	}
	return "ALTER ROLE " + pgquote.Ident(role) + " LOGIN REPLICATION"
}

// providerNamed returns a service. An unknown name counts as a self-managed server.
func providerNamed(name string) provider {
	if i := slices.IndexFunc(providers, func(p provider) bool { return p.name == name }); i >= 0 {
		return providers[i]
	}
	return providers[0]
}
