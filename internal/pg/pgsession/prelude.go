package pgsession

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// These settings end with the transaction even without LOCAL. They take no snapshot, so a BEGIN after them can still choose others.
const (
	readCommitted = "SET transaction_isolation = 'read committed'"
	readWrite     = "SET transaction_read_only = off"
)

// headerSize is the size of a message's type and length.
const headerSize = 5

// prelude puts statements before each request that begins a transaction, and hides their results. PostgreSQL runs the statements of
// one Query message, or those before one Sync, in one transaction, which a BEGIN among them keeps open.
type prelude struct {
	pg       *pgconn.PgConn
	modes    []string
	settings []Setting

	simple   []byte // SQL, for the simple protocol
	extended []byte // messages, for the extended protocol
	hidden   int    // how many statements of the prelude have not completed yet
}

// install puts a prelude between an idle connection and its socket. Wrapping the socket itself would turn off channel binding.
func install(pg *pgconn.PgConn, standby bool) *prelude {
	p := &prelude{pg: pg, modes: []string{readCommitted}}
	if !standby {
		p.modes = append(p.modes, readWrite)
	}
	keep := func(m pgproto3.BackendMessage) bool { return p.hidden == 0 || !p.hides(m) }
	*pg.Frontend() = *pgproto3.NewFrontend(&messageReader{server: *pg.Frontend(), keep: keep}, p)
	return p
}

// set adds or replaces settings, and rebuilds both forms of the prelude. It sends nothing. Write relies on their numbers of statements: simple
// has one for each mode and setting, and extended one for each mode and one for all settings.
func (p *prelude) set(settings []Setting) (err error) {
	for _, s := range settings {
		if i := slices.IndexFunc(p.settings, func(old Setting) bool { return old.Name == s.Name }); i >= 0 {
			p.settings[i] = s
		} else {
			p.settings = append(p.settings, s)
		}
	}
	var statements, calls []string
	for _, s := range p.settings {
		statements = append(statements, "SET LOCAL "+s.assignment())
		calls = append(calls, "pg_catalog.set_config('"+s.Name+"', "+s.literal()+", true)")
	}
	p.simple, p.extended = []byte(strings.Join(append(statements, p.modes...), "; ")+"; "), nil
	// In the extended protocol, SET LOCAL before a BEGIN would write a warning to the server's log.
	for _, sql := range append(slices.Clone(p.modes), "SELECT "+strings.Join(calls, ", ")) {
		for _, m := range []pgproto3.FrontendMessage{&pgproto3.Parse{Query: sql}, &pgproto3.Bind{}, &pgproto3.Execute{}} {
			if p.extended, err = m.Encode(p.extended); err != nil {
				return err
			}
		}
	}
	return nil
}

// Write sends a request. pgconn writes each one whole, and only after the answer to the one before.
func (p *prelude) Write(request []byte) (int, error) {
	out := request
	switch {
	case len(request) <= headerSize || p.pg.TxStatus() != 'I': // no statement, or a transaction is open and has its settings
	case request[0] == 'Q': // Query, of the simple protocol
		out = slices.Concat(request[:headerSize], p.simple, request[headerSize:])
		binary.BigEndian.PutUint32(out[1:], uint32(len(out)-1))
		p.hidden = len(p.modes) + len(p.settings)
	case request[0] == 'P': // Parse, which begins a request of the extended protocol
		out = slices.Concat(p.extended, request)
		p.hidden = len(p.modes) + 1
	}
	n, err := p.pg.Conn().Write(out)
	return min(n, len(request)), err
}

// hides reports whether m is a result of the prelude. An error counts as that of the request, which the server then skips.
// It counts p.hidden down, so call it once for each message, and only while that is above 0.
func (p *prelude) hides(m pgproto3.BackendMessage) bool {
	switch m.(type) {
	case *pgproto3.CommandComplete:
		p.hidden--
		return true
	case *pgproto3.ParseComplete, *pgproto3.BindComplete, *pgproto3.DataRow:
		return true
	case *pgproto3.ErrorResponse:
		p.hidden = 0
	}
	return false
}
