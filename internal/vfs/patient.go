package vfs

import "github.com/gantrymq/gantry/internal/base"

// Patient returns a view of fsys in which Open and List wait for the end of a shortage (see
// base.IsShortage), or until stop is closed. stop may be nil.
func Patient(fsys FS, stop <-chan struct{}) FS { return patientFS{fsys, stop} }

type patientFS struct {
	FS
	stop <-chan struct{}
}

func (p patientFS) Open(name string, mode Mode) (File, error) {
	for {
		if f, err := p.FS.Open(name, mode); !base.AwaitRetry(p.stop, err) {
			return f, err
		}
	}
}

func (p patientFS) List(dir string) ([]Entry, error) {
	for {
		if entries, err := p.FS.List(dir); !base.AwaitRetry(p.stop, err) {
			return entries, err
		}
	}
}
