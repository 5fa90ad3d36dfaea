package unattended_test

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"
)

// intercept returns a URL that leads through a proxy. serve gets each client with its own connection to the server, which has all
// that the client sends.
func intercept(t *testing.T, target string, serve func(client net.Conn, server *bufio.Reader)) string {
	t.Helper()
	u, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	address := u.Host
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer client.Close()
				server, err := net.Dial("tcp", address)
				if err != nil {
					return
				}
				defer server.Close()
				go func() {
					_, _ = io.Copy(server, client)
					server.Close()
				}()
				serve(client, bufio.NewReader(server))
			}()
		}
	}()
	u.Host = listener.Addr().String()
	return u.String()
}

// sqlStates answers in the place of PostgreSQL.
type sqlStates struct {
	mu      sync.Mutex
	refusal []byte // nil while the server answers
	clients map[net.Conn]bool
}

// fail ends every session with an error, and refuses every login with it until heal.
func (p *sqlStates) fail(code string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refusal, _ = (&pgproto3.ErrorResponse{Severity: "FATAL", Code: code, Message: "made up"}).Encode(nil)
	for client := range p.clients {
		_, _ = client.Write(p.refusal)
		_ = client.(*net.TCPConn).CloseWrite()
	}
	clear(p.clients)
}

func (p *sqlStates) heal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refusal = nil
}

func (p *sqlStates) serve(client net.Conn, server *bufio.Reader) {
	for {
		head, err := server.Peek(5)
		if err != nil {
			return
		}
		message := make([]byte, 1+binary.BigEndian.Uint32(head[1:]))
		if _, err := io.ReadFull(server, message); err != nil {
			return
		}
		p.mu.Lock()
		if p.refusal != nil {
			message = p.refusal
		}
		p.clients[client] = true
		_, _ = client.Write(message)
		p.mu.Unlock()
	}
}

// jetStreamErrors replaces answers of JetStream, which has carried the requests out.
type jetStreamErrors struct {
	mu      sync.Mutex
	pending map[string]string // the replacement of the next answer that contains a text
}

func (p *jetStreamErrors) replace(containing string, status, code int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pending[containing] = fmt.Sprintf(`{"error":{"code":%d,"err_code":%d,"description":"made up"}}`, status, code)
}

func (p *jetStreamErrors) done() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.pending) == 0
}

func (p *jetStreamErrors) answer(real []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	for containing, replacement := range p.pending {
		if bytes.Contains(real, []byte(containing)) {
			delete(p.pending, containing)
			return []byte(replacement)
		}
	}
	return real
}

func (p *jetStreamErrors) serve(client net.Conn, server *bufio.Reader) {
	for {
		line, err := server.ReadString('\n')
		if err != nil {
			return
		}
		if words := strings.Fields(line); words[0] == "MSG" || words[0] == "HMSG" {
			last := len(words) - 1
			size, _ := strconv.Atoi(words[last])
			payload := make([]byte, size+len("\r\n"))
			if _, err := io.ReadFull(server, payload); err != nil {
				return
			}
			if payload = payload[:size]; words[0] == "MSG" {
				payload = p.answer(payload)
			}
			line = fmt.Sprintf("%s %d\r\n%s\r\n", strings.Join(words[:last], " "), len(payload), payload)
		}
		if _, err := io.WriteString(client, line); err != nil {
			return
		}
	}
}
