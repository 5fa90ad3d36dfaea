package pgcluster

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
)

// Ports are chosen below the range for outgoing connections, so that a stopped server finds its port free when it restarts.
const (
	portLow  = 15000
	portHigh = 32000
)

// claims holds a UDP socket on each of the ports that were last returned. It keeps FreePort, in this and in other processes, from returning a port
// whose server has not started yet, or is restarting.
var claims struct {
	sync.Mutex
	sockets [512]net.PacketConn
	next    int
}

// FreePort returns a loopback port on which nothing listens. A program that does not use FreePort may take the port before it is used.
func FreePort() (int, error) {
	for range 200 {
		port := portLow + rand.IntN(portHigh-portLow)
		if claim(net.JoinHostPort("127.0.0.1", strconv.Itoa(port))) {
			return port, nil
		}
	}
	return 0, fmt.Errorf("find a free port: none of 200 tried between %d and %d is free", portLow, portHigh)
}

// claim reports whether the address was neither claimed nor in use. If so, it is now claimed.
func claim(address string) bool {
	socket, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	listener, err := net.Listen("tcp", address)
	if err != nil || listener.Close() != nil {
		_ = socket.Close()
		return false
	}
	claims.Lock()
	defer claims.Unlock()
	if oldest := claims.sockets[claims.next]; oldest != nil {
		_ = oldest.Close()
	}
	claims.sockets[claims.next] = socket
	claims.next = (claims.next + 1) % len(claims.sockets)
	return true
}
