package source

import (
	"cmp"
	"strings"

	"github.com/tidegate-cdc/tidegate/publish"
)

// LocalAPI begins the subjects of JetStream's API without a domain.
const LocalAPI = "$JS.API."

// API returns how these subjects begin on a connection. Its domain or prefix may come from a context of the program nats.
func API(conn *publish.Conn) string {
	prefix, _, _ := strings.Cut(conn.PutSubject(""), "$KV.")
	return cmp.Or(prefix, LocalAPI)
}

// PermittedAPI is API as permissions see it. A server removes its own domain from a subject before it checks them.
func PermittedAPI(conn *publish.Conn) string {
	if API(conn) == "$JS."+conn.NATS().ConnectedDomain()+".API." {
		return LocalAPI
	}
	return API(conn)
}

// CheckpointSubject returns the subject to which the checkpoint of a source is published on a connection.
func CheckpointSubject(conn *publish.Conn, source string) string {
	subject := "$KV." + publish.Bucket + "." + source
	if API(conn) == LocalAPI {
		return subject
	}
	return API(conn) + subject
}
