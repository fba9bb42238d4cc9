package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// processCPU returns another process's user and system time, with a precision of 10
// ms, or 0 without /proc.
func processCPU(pid int) time.Duration {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return 0
	}
	_, rest, _ := strings.Cut(string(b), ") ")
	f := strings.Fields(rest)
	if len(f) < 13 {
		return 0
	}
	user, _ := strconv.Atoi(f[11])
	system, _ := strconv.Atoi(f[12])
	return time.Duration(user+system) * 10 * time.Millisecond
}

// socketCalls returns the number of read and write calls of this process, almost
// all on sockets; 0 and 0 without /proc.
func socketCalls() (reads, writes float64) {
	b, err := os.ReadFile("/proc/self/io")
	if err != nil {
		return 0, 0
	}
	for line := range strings.Lines(string(b)) {
		name, value, _ := strings.Cut(line, ":")
		n, _ := strconv.ParseFloat(strings.TrimSpace(value), 64)
		switch name {
		case "syscr":
			reads = n
		case "syscw":
			writes = n
		}
	}
	return reads, writes
}

// stolenTime returns the time that the host has taken from this machine, and the
// total time, in the kernel's unit; 0 and 0 without /proc.
func stolenTime() (stolen, total float64) {
	b, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, 0
	}
	line, _, _ := strings.Cut(string(b), "\n")
	for i, s := range strings.Fields(line) {
		v, err := strconv.ParseFloat(s, 64)
		if err != nil {
			continue // the name of the line
		}
		total += v
		if i == 8 {
			stolen = v
		}
	}
	return stolen, total
}

// describeMachine returns basic properties of the machine, which show whether two
// reports can be compared.
func describeMachine(dir string) (string, error) {
	rtt, err1 := loopback()
	sync, err2 := syncTime(dir)
	if err := errors.Join(err1, err2); err != nil {
		return "", err
	}
	return fmt.Sprintf("%d cores of %s, %s/%s, %s; loopback round trip %d us, sync to disk %d us, 1 ms timer late by %d us",
		runtime.NumCPU(), processor(), runtime.GOOS, runtime.GOARCH, runtime.Version(),
		rtt.Microseconds(), sync.Microseconds(), timerLateness().Microseconds()), nil
}

func processor() string {
	b, _ := os.ReadFile("/proc/cpuinfo") // only on Linux
	for line := range strings.Lines(string(b)) {
		if name, value, _ := strings.Cut(line, ":"); strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return "an unknown processor"
}

// loopback returns the median round-trip time of a byte between two goroutines over
// TCP.
func loopback() (d time.Duration, err error) {
	l, err := listenEcho()
	if err != nil {
		return 0, err
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return 0, err
	}
	defer c.Close()
	return medianOf(2000, func() error { return ping(c) })
}

// listenEcho returns what its first connection sends.
func listenEcho() (net.Listener, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	go func() {
		c, err := l.Accept()
		if err == nil {
			_, _ = io.Copy(c, c)
			_ = c.Close()
		}
	}()
	return l, nil
}

// ping sends a byte to an echo and waits for it.
func ping(c net.Conn) error {
	b := []byte{1}
	if _, err := c.Write(b); err != nil {
		return err
	}
	_, err := io.ReadFull(c, b)
	return err
}

// syncTime returns the median time to flush a written page.
func syncTime(dir string) (d time.Duration, err error) {
	f, err := os.CreateTemp(dir, "mqbench-sync-")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(f.Name())) }()
	page := make([]byte, 4096)
	return medianOf(50, func() error {
		if _, err := f.WriteAt(page, 0); err != nil {
			return err
		}
		return f.Sync()
	})
}

func timerLateness() time.Duration {
	var late []time.Duration
	for range 100 {
		t := time.Now()
		time.Sleep(time.Millisecond)
		late = append(late, time.Since(t)-time.Millisecond)
	}
	slices.Sort(late)
	return late[len(late)/2].Round(time.Microsecond)
}

func medianOf(n int, f func() error) (time.Duration, error) {
	took := make([]time.Duration, n)
	for i := range took {
		t := time.Now()
		if err := f(); err != nil {
			return 0, err
		}
		took[i] = time.Since(t)
	}
	slices.Sort(took)
	return took[n/2].Round(100 * time.Nanosecond), nil
}
