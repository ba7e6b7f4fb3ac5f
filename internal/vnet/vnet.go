// Package vnet is the only way from a server or a client to the network. It exists so that
// a test can run a whole cluster in one process and in virtual time: package memnet is a
// network in memory, with its faults. OS is the operating system's network.
//
// A Network is asked only when a connection begins. The connections of OS are those of
// package net, so a message pays nothing for the interface.
package vnet

import (
	"context"
	"net"
	"net/netip"
)

// A Network is TCP and name resolution, as one machine sees them. Its methods may be called
// concurrently. The addresses of its listeners and connections are [*net.TCPAddr].
type Network interface {
	// Listen opens a port at host:port. An empty host stands for all addresses of the
	// machine, and port 0 for any port that is free.
	Listen(addr string) (net.Listener, error)
	// Dial connects to host:port. It has the signature of the Dial options of clients;
	// network is "tcp".
	Dial(ctx context.Context, network, addr string) (net.Conn, error)
	// DialFrom is Dial from one of the machine's addresses, instead of the address that
	// the routes would choose.
	DialFrom(ctx context.Context, from netip.Addr, addr string) (net.Conn, error)
	// LookUp returns the addresses of a host. An IP address stands for itself.
	LookUp(ctx context.Context, host string) ([]netip.Addr, error)
	// Interfaces lists the network interfaces of the machine.
	Interfaces() ([]Interface, error)
}

// An Interface is a network interface.
type Interface struct {
	Name   string
	Up     bool
	Bridge bool // it connects containers or virtual machines of this machine, or is a tunnel
	Addrs  []netip.Addr
}

// OrOS returns n, or the operating system's network if n is nil.
func OrOS(n Network) Network {
	if n == nil {
		return OS()
	}
	return n
}
