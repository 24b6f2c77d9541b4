package faults

import (
	"net"
	"net/netip"
	"sync"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/baokms/baokms/internal/testutil/must"
)

const nameServerIP = "127.0.0.1"

// resolveFunc returns the IPv4 address of one name. It may block to delay the response.
type resolveFunc func() netip.Addr

// nameServer is a DNS server for A records.
type nameServer struct {
	conn net.PacketConn
	// names maps fully qualified names to a resolveFunc.
	names sync.Map
}

func startNameServer(t *testing.T) *nameServer {
	conn, err := net.ListenPacket("udp", nameServerIP+":53")
	must.Succeed(t, err)
	t.Cleanup(func() { conn.Close() })
	s := &nameServer{conn: conn}
	go s.serve() // returns when conn is closed
	return s
}

func (s *nameServer) register(name string, resolve resolveFunc) { s.names.Store(name+".", resolve) }

func (s *nameServer) serve() {
	buffer := make([]byte, 1500)
	for {
		n, client, err := s.conn.ReadFrom(buffer)
		if err != nil {
			return
		}
		var query dnsmessage.Message
		if query.Unpack(buffer[:n]) == nil && len(query.Questions) == 1 {
			go s.respond(client, query)
		}
	}
}

func (s *nameServer) respond(client net.Addr, m dnsmessage.Message) {
	m.Response, m.Authoritative = true, true
	question := m.Questions[0]
	if resolve, ok := s.names.Load(question.Name.String()); !ok {
		m.RCode = dnsmessage.RCodeNameError
	} else if question.Type == dnsmessage.TypeA {
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class},
			Body:   &dnsmessage.AResource{A: resolve.(resolveFunc)().As4()},
		}}
	}
	if packet, err := m.Pack(); err == nil {
		s.conn.WriteTo(packet, client)
	}
}
