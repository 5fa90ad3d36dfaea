package main

import (
	"bytes"
	"io"
	"net"
	"time"
)

// distance is how long a round trip to a server of the cluster takes longer than over loopback.
const distance = time.Millisecond

// delay starts a proxy for the server at target, and returns its address. Data from the client arrives late, and data from
// the server at once: a timer is too coarse for half a millisecond each way.
func (e *environment) delay(target string, by time.Duration) (address string, err error) {
	return e.proxy(target, func(client, server net.Conn) { forward(client, server, by) })
}

// proxy starts a proxy for the server at target, and returns its address. pass forwards the data of one connection, which is closed when it returns.
func (e *environment) proxy(target string, pass func(client, server net.Conn)) (address string, err error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	e.closers = append(e.closers, listener.Close)
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return // closed
			}
			go connect(client, target, pass)
		}
	}()
	return listener.Addr().String(), nil
}

func connect(client net.Conn, target string, pass func(client, server net.Conn)) {
	defer client.Close()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return // the server does not listen yet, and the client tries again
	}
	defer server.Close()
	pass(client, server)
}

// forward connects a client to the server until either side closes its connection.
func forward(client, server net.Conn, by time.Duration) {
	underway := make(chan chunk, 1024)
	go receive(client, underway, by)
	go deliver(server, underway)
	_, _ = io.Copy(client, server)
}

// chunk is the data of one read, with the time at which it is to arrive.
type chunk struct {
	data []byte
	due  time.Time
}

func receive(from net.Conn, underway chan<- chunk, by time.Duration) {
	defer close(underway)
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		underway <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(by)}
	}
}

// deliver writes each chunk when it is due. Any number of them can be underway, so the delay does not limit the throughput.
func deliver(to net.Conn, underway <-chan chunk) {
	defer to.Close()
	for c := range underway {
		<-time.After(time.Until(c.due))
		_, _ = to.Write(c.data) // after an error the connection is closed, and receive ends
	}
}
