package source

import "github.com/tidegate-cdc/tidegate/publish"

// Records reads and writes what NATS records about a source: its kind, name and owner, its gap, takeovers and boundaries, and its parked rows.
type Records struct {
	source *Source
	conn   *publish.Conn
}

// Records returns the source's records on a connection. It reads nothing.
func (s *Source) Records(conn *publish.Conn) Records { return Records{s, conn} }
