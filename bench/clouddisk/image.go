//go:build linux && (amd64 || arm64)

package main

import (
	"bytes"
	"fmt"

	"golang.org/x/sys/unix"
)

const pageSize = 4096

var zeros [pageSize]byte

// An image is the content of the disk. A page takes memory only once it has had other bytes than
// zeros, because a new page can cost more time than a request has.
type image struct {
	bytes []byte
	used  []bool // for each page
}

func newImage(size int) (image, error) {
	m, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_NORESERVE)
	if err != nil {
		return image{}, fmt.Errorf("map the disk's memory: %w", err)
	}
	return image{m, make([]bool, size/pageSize)}, nil
}

// at returns the part of a range that lies on the disk.
func (m image) at(offset uint64, size uint32) []byte {
	rest := m.bytes[min(offset, uint64(len(m.bytes))):]
	return rest[:min(int(size), len(rest))]
}

// write needs a range that lies on the disk.
func (m image) write(offset int, data []byte) {
	for len(data) > 0 {
		page, n := offset/pageSize, min(len(data), pageSize-offset%pageSize)
		if m.used[page] || !bytes.Equal(data[:n], zeros[:n]) {
			m.used[page] = true
			copy(m.bytes[offset:], data[:n])
		}
		offset, data = offset+n, data[n:]
	}
}
