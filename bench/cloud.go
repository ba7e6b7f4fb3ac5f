package main

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// A cloudVolume is a mounted cloud disk: ext4 with its journal, on a loop device, on the file that the program clouddisk serves.
type cloudVolume struct {
	undo []func() error // in the order of the steps that they take back
}

// withCloudDisks runs f with a new cloud disk mounted at each directory.
func (r *runner) withCloudDisks(dirs []string, f func() error) (err error) {
	for _, dir := range dirs {
		var d cloudVolume
		defer func() { err = errors.Join(err, d.remove()) }()
		if err := d.mount(r.tool("clouddisk"), dir); err != nil {
			return fmt.Errorf("create a cloud disk, which needs root, FUSE and loop devices: %w", err)
		}
	}
	return f()
}

// mount must be followed by remove, also after an error.
func (d *cloudVolume) mount(program, dir string) error {
	file := dir + ".disk"
	if err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(file, nil, 0o600)); err != nil {
		return err
	}
	if err := d.serve(program, file); err != nil {
		return err
	}
	loop, err := output("losetup", "--find", "--show", "--direct-io=on", file)
	if err != nil {
		return err
	}
	d.undoWith("losetup", "--detach", loop)
	// The disk has no volatile cache, so the kernel must send it no flushes. Both settings would outlast the detaching.
	for _, s := range []struct{ name, value, usual string }{{"write_cache", "write through", "write back"}, {"max_sectors_kb", "256", "0"}} {
		setting := filepath.Join("/sys/block", filepath.Base(loop), "queue", s.name)
		if err := os.WriteFile(setting, []byte(s.value), 0); err != nil {
			return err
		}
		d.undo = append(d.undo, func() error { return os.WriteFile(setting, []byte(s.usual), 0) })
	}
	// Few inodes are quickly written, and then the kernel does not write them during a measurement.
	if _, err := output("mkfs.ext4", "-q", "-N", "16384", "-J", "size=64", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=1", loop); err != nil {
		return err
	}
	if _, err := output("mount", loop, dir); err != nil {
		return err
	}
	d.undoWith("umount", dir)
	// What a broker has not synced would first be written, at the speed of the disk.
	d.undoWith("find", dir, "-mindepth", "1", "-delete")
	return nil
}

// serve returns when the program is mounted over the file.
func (d *cloudVolume) serve(program, file string) error {
	cmd := exec.Command("chrt", "--fifo", "10", program, file)
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	d.undo = append(d.undo, func() error { return errors.Join(in.Close(), cmd.Wait()) })
	if !bufio.NewScanner(out).Scan() {
		return errors.New("clouddisk has ended before it was ready")
	}
	d.undoWith("umount", "--lazy", file) // the kernel detaches a loop device in the background
	return nil
}

func (d *cloudVolume) undoWith(program string, args ...string) {
	d.undo = append(d.undo, func() error {
		_, err := output(program, args...)
		return err
	})
}

func (d *cloudVolume) remove() (err error) {
	for _, undo := range slices.Backward(d.undo) {
		err = errors.Join(err, undo())
	}
	return err
}

// output runs a short command to its end, also after an interrupt, and returns what it prints.
func output(program string, args ...string) (string, error) {
	var complaint strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%v: %w: %s", cmd, err, complaint.String())
	}
	return strings.TrimSpace(string(out)), nil
}
