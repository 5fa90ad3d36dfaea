package main

import (
	"bufio"
	"io"
	"net"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
)

// traffic is what a process has asked of both servers.
type traffic struct {
	// roundTrips is how often it has begun to send to PostgreSQL, after an answer or on a new connection.
	roundTrips int64
	// requests are the messages that it has sent to NATS, events included.
	requests int64
}

// meter is a pair of proxies that count the traffic of their clients.
type meter struct {
	pgHost, natsHost     string // the addresses of the proxies
	roundTrips, requests atomic.Int64

	mu sync.Mutex
	// open is the number of connections to PostgreSQL, and mostOpen the highest that it has been.
	open, mostOpen int
}

func (e *environment) newMeter() (*meter, error) {
	m := &meter{}
	var err error
	if m.pgHost, err = e.tap(e.pgURL, m.passPostgres); err != nil {
		return nil, err
	}
	m.natsHost, err = e.tap(e.natsURL, m.passNATS)
	return m, err
}

// tap starts a proxy for the server of a URL, and returns its address. pass forwards the data of each connection.
func (e *environment) tap(target string, pass func(client, server net.Conn)) (address string, err error) {
	u, err := url.Parse(target)
	if err != nil {
		return "", err
	}
	return e.proxy(u.Host, pass)
}

// take returns the traffic since the last call.
func (m *meter) take() traffic {
	return traffic{roundTrips: m.roundTrips.Swap(0), requests: m.requests.Swap(0)}
}

func (m *meter) mostConnections() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mostOpen
}

func (m *meter) addConnections(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.open += n
	m.mostOpen = max(m.mostOpen, m.open)
}

// notice is a writer that only reports that it was written to.
type notice func()

func (n notice) Write(data []byte) (int, error) {
	n()
	return len(data), nil
}

func (m *meter) passPostgres(client, server net.Conn) {
	var awaitsAnswer atomic.Bool
	asked := notice(func() {
		if !awaitsAnswer.Swap(true) {
			m.roundTrips.Add(1)
		}
	})
	answered := notice(func() { awaitsAnswer.Store(false) })

	m.addConnections(1)
	go func() {
		defer server.Close()
		defer m.addConnections(-1)
		_, _ = io.Copy(io.MultiWriter(asked, server), client) // either side may end the connection
	}()
	_, _ = io.Copy(io.MultiWriter(answered, client), server)
}

func (m *meter) passNATS(client, server net.Conn) {
	go func() {
		defer server.Close()
		countMessages(io.TeeReader(client, server), &m.requests)
	}()
	_, _ = io.Copy(client, server) // either side may end the connection
}

// countMessages reads what a NATS client sends until that ends, and counts its messages.
func countMessages(sent io.Reader, messages *atomic.Int64) {
	r := bufio.NewReaderSize(sent, 64<<10)
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return
		}
		words := strings.Fields(line)
		if len(words) == 0 || words[0] != "PUB" && words[0] != "HPUB" {
			continue
		}

		messages.Add(1)
		size, _ := strconv.Atoi(words[len(words)-1])
		_, _ = r.Discard(size) // after an error, the next read fails too
	}
}

// postgresURL returns the address at which a role reaches the database through the meter.
func (m *meter) postgresURL(role string) string {
	return "postgres://" + role + "@" + m.pgHost + "/postgres?sslmode=disable"
}
