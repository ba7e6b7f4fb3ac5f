package vnet

import (
	"context"
	"net"
	"net/netip"
	"path/filepath"

	"github.com/gantrymq/gantry/internal/base/fdlimit"
	"github.com/gantrymq/gantry/internal/vfs"
)

// OS returns the network of the operating system. Its connections leave descriptors for files; see
// package fdlimit.
func OS() Network { return osNetwork{} }

type osNetwork struct{}

func (osNetwork) Listen(addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, err
	}
	return fdlimit.Listener(l), nil
}

func (osNetwork) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return fdlimit.Dialed(new(net.Dialer).DialContext(ctx, network, addr))
}

func (osNetwork) DialFrom(ctx context.Context, from netip.Addr, addr string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: from.AsSlice()}}
	return fdlimit.Dialed(dialer.DialContext(ctx, "tcp", addr))
}

func (osNetwork) LookUp(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

func (osNetwork) Interfaces() ([]Interface, error) {
	all, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	var interfaces []Interface
	for _, i := range all {
		addrs, err := i.Addrs()
		if err != nil {
			continue // it has been removed meanwhile
		}
		_, err = vfs.OS().Stat(filepath.Join("/sys/class/net", i.Name, "bridge")) // Linux only
		n := Interface{Name: i.Name, Up: i.Flags&net.FlagUp != 0, Bridge: err == nil || i.Flags&net.FlagPointToPoint != 0}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				n.Addrs = append(n.Addrs, p.Addr().Unmap())
			}
		}
		interfaces = append(interfaces, n)
	}
	return interfaces, nil
}
