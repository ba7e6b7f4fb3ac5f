package main

import (
	"bytes"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"
)

const (
	// A JVM is warm when its compilers take less than this share of a core.
	quietCompilers = 0.05
	// The warm-up of a JVM lasts at most so many times as long as -warm-up says.
	mostWarmUps = 3
)

// warmUp runs a load for so long, and then on while a JVM still compiles. Until then its code is slow,
// and the compilers take a core. That lasts longest at a low rate, since a method is compiled after a
// number of calls. compiling returns the CPU time of the compilers so far.
func warmUp(d time.Duration, compiling func() time.Duration, run func(time.Duration) error) error {
	end := time.Now().Add(mostWarmUps * d)
	part := d / 8
	if err := run(d - part); err != nil {
		return err
	}
	for {
		began, before := time.Now(), compiling()
		if err := run(part); err != nil {
			return err
		}
		share := float64(compiling()-before) / float64(time.Since(began))
		if share < quietCompilers {
			return nil
		}
		if !time.Now().Before(end) {
			log.Printf("a JVM's compilers still take %.0f %% of a core; a longer -warm-up would be fairer to it", 100*share)
			return nil
		}
	}
}

// compilerTime returns the CPU time of the compiler threads of those processes that are JVMs.
func compilerTime(pids []int) (sum time.Duration) {
	for _, pid := range pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid)) // the pattern is valid
		for _, file := range threads {
			stat, _ := os.ReadFile(file) // the thread may have ended
			sum += compilerTimeIn(stat)
		}
	}
	return sum
}

// compilerTimeIn returns the CPU time in the stat file of a thread (see proc(5)), or 0 unless it is a compiler's.
func compilerTimeIn(stat []byte) time.Duration {
	const utime, tick = 11, 10 * time.Millisecond // stime follows it
	name, rest, _ := bytes.Cut(stat, []byte(") "))
	fields := bytes.Fields(rest)
	if !bytes.Contains(name, []byte("Compiler")) || len(fields) < utime+2 {
		return 0
	}
	var user, system time.Duration
	_, _ = fmt.Sscan(string(fields[utime])+" "+string(fields[utime+1]), &user, &system) // the kernel writes numbers
	return (user + system) * tick
}
