package pgsession

import "github.com/jackc/pgx/v5/pgproto3"

// messageReader passes the server's messages on to a connection. keep may change a message, or leave it out.
type messageReader struct {
	server pgproto3.Frontend // only receives
	keep   func(pgproto3.BackendMessage) bool
	unread []byte // the rest of the message that was received last
}

func (r *messageReader) Read(into []byte) (int, error) {
	for len(r.unread) == 0 {
		m, err := r.server.Receive()
		if err == nil && r.keep(m) {
			r.unread, err = m.Encode(into[:0:len(into)]) // allocates only if the message does not fit
		}
		if err != nil {
			return 0, err
		}
	}
	n := copy(into, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}
