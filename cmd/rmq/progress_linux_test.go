package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/gorocketmq/rocketmq/internal/test/slow"
	"github.com/gorocketmq/rocketmq/testbroker"
)

// openPTY returns what a user would see, and the terminal for the program.
func openPTY(t *testing.T) (screen *bufio.Reader, terminal *os.File) {
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { master.Close() })
	require.NoError(t, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetUint32(int(master.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|syscall.O_NOCTTY, 0)
	require.NoError(t, err)
	return bufio.NewReader(master), terminal
}

// Two commands wait at the broker equally long. The one on a terminal shows progress, and erases it.
func TestProgressOnlyOnATerminal(t *testing.T) {
	slow.Test(t)
	s, cluster := withCluster(t)
	s.ok("send orders a b c")
	for _, group := range []string{"piped", "watched"} {
		s.ok("consume orders -c 3 --max-attempts 1 --exec false -g " + group)
		require.Len(t, cluster.DeadLetters(group), 3)
	}
	heldPiped := cluster.On(testbroker.SendMessage).Topic("%RETRY%piped").Hold()
	held := cluster.On(testbroker.SendMessage).Topic("%RETRY%watched").Skip(1).Hold()

	var out strings.Builder
	piped := s.process("dlq resend piped --all --timeout 1m")
	piped.Stdout, piped.Stderr = &out, &out
	require.NoError(t, piped.Start())
	require.NoError(t, heldPiped.Wait(t.Context(), 1))

	screen, terminal := openPTY(t)
	watched := s.process("dlq resend watched --all --timeout 1m")
	watched.Stdout, watched.Stderr = terminal, terminal
	require.NoError(t, watched.Start())
	require.NoError(t, terminal.Close())
	for line := ""; !regexp.MustCompile(`^Resent 1 dead letter, \d+/s, \d+s`).MatchString(line); {
		var err error
		line, err = screen.ReadString('\r')
		require.NoError(t, err, line)
	}
	require.NoError(t, held.Wait(t.Context(), 1))
	held.Release()
	heldPiped.Release()
	rest, _ := io.ReadAll(screen) // it ends with an error when the program has closed the terminal
	require.NoError(t, watched.Wait())
	require.Regexp(t, `\r {20,}\rResent 3 dead letters to watched.\r\n$`, string(rest))
	require.NoError(t, piped.Wait())
	require.Equal(t, "Resent 3 dead letters to piped.\n", out.String())
}

func TestTransfersShowTheirTotal(t *testing.T) {
	slow.Test(t)
	s, cluster := withCluster(t, testbroker.Topic("to", 1))
	s.pipe(numbered(700)).ok("topic import orders")
	last := cluster.Messages("orders")[699].StoredAt
	require.Eventually(t, func() bool { return time.Since(last) > 2*time.Millisecond }, patience, time.Millisecond)
	s.pipe(numbered(100)).ok("topic import orders")
	pull := func() *testbroker.Rule {
		return cluster.On(testbroker.PullMessage).Where(func(c *testbroker.Call) bool {
			field, _ := c.Field("queueOffset")
			offset, _ := strconv.Atoi(field)
			return offset > 10 && offset < 600
		})
	}
	send := func() *testbroker.Rule { return cluster.On(testbroker.SendBatch) }
	for _, c := range []struct {
		line, want string
		held       func() *testbroker.Rule
	}{
		{"import to " + tempFile(t, numbered(100)), `Imported 0 of 100 messages`, send},
		{"import to " + tempFile(t, strings.Repeat(`{"body":"same"}`+"\n", 10000)), `Imported 0 of about (99|100)\d\d messages`, send},
		{"copy orders to --from 10", `Copied 0 of 790 messages`, send},
		{"copy orders to --count 50", `Copied 0 of 50 messages`, send},
		{fmt.Sprint("export orders ", tempFile(t, ""), " --until @", last.UnixMilli()), `Exported \d+ of about (699|70\d) messages`, pull},
		{"export orders --tag key0 " + tempFile(t, ""), `Exported 0 messages, read \d+ of 800, \d+/s, \w+ left`, pull},
	} {
		held := c.held().Hold()
		screen, terminal := openPTY(t)
		cmd := s.process("topic " + c.line + " --timeout 20s")
		cmd.Stderr = terminal
		require.NoError(t, cmd.Start())
		require.NoError(t, terminal.Close())
		for seen := ""; !regexp.MustCompile(c.want).MatchString(seen); {
			char, err := screen.ReadByte()
			require.NoError(t, err, "%s: %q", c.line, seen)
			seen += string(char)
		}
		require.NoError(t, held.Wait(t.Context(), 1))
		held.Release()
		held.Remove()
		require.NoError(t, cmd.Wait(), c.line)
	}
}
