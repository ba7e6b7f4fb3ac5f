//go:build !linux

package remoting

import "io"

// A socket is for Linux only.
type socket struct{}

func newSocket(io.Reader) *socket { return nil }

func (*socket) sawMany(int) {}

func (*socket) read([]byte, bool) (n int, waited bool, err error) { return 0, false, io.EOF }

func (*socket) tryWrite([][]byte) (int, error) { return 0, nil }

func (*socket) tryWriteAll([]byte, [][]byte) (int, error) { return 0, nil }
