package hostile

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/proc"
)

const (
	user, password       = "application", "correct-horse"
	goodTopic, bulkTopic = "Orders", "Bulk"
)

// victim is an rmqbroker with default limits that requires certificates and passwords.
type victim struct {
	t                  *testing.T
	certs              certificates
	broker, nameServer string
	pid                int
}

func buildBroker(t *testing.T) string {
	program := filepath.Join(t.TempDir(), "rmqbroker")
	out, err := exec.Command("go", "build", "-o", program, "../../../cmd/rmqbroker").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return program
}

func startVictim(t *testing.T, program string) *victim {
	v := &victim{t: t, certs: newCertificates(t)}
	file := v.certs.file
	conf := fmt.Sprintf(`flushDiskType=ASYNC_FLUSH
authenticationEnabled=true
authorizationEnabled=true
initAuthenticationUser={"username":%q,"password":%q}`, user, password)
	require.NoError(t, os.WriteFile(file("broker.conf"), []byte(conf), 0o600))
	log, err := os.Create(file("log"))
	require.NoError(t, err)
	defer log.Close()
	cmd := exec.Command(program, "-v", "-c", file("broker.conf"), "-store", t.TempDir(),
		"-listen", "127.0.0.1:0", "-namesrv-listen", "127.0.0.1:0", "-topic", goodTopic+":4", "-topic", bulkTopic+":1",
		"-tls-cert", file("valid.pem"), "-tls-key", file("valid.key"), "-tls-client-ca", file("ca.pem"))
	cmd.Stderr = log
	p, err := proc.StartReady(t.Context(), cmd, "", time.Minute)
	require.NoError(t, err, v.log())
	t.Cleanup(p.Kill)
	v.pid = p.Pid
	_, err = fmt.Sscanf(p.Output(), "rmqbroker ready namesrv=%s broker=%s", &v.nameServer, &v.broker)
	require.NoError(t, err, v.log())
	return v
}

func (v *victim) read(path string) string {
	text, err := os.ReadFile(path)
	require.NoError(v.t, err)
	return string(text)
}

func (v *victim) log() string { return v.read(v.certs.file("log")) }

// procNumber returns the i-th word after a label in a file of the process.
func (v *victim) procNumber(file, label string, i int) int {
	_, rest, _ := strings.Cut(v.read(fmt.Sprintf("/proc/%d/%s", v.pid, file)), label)
	require.NotEmpty(v.t, rest, "the broker has died")
	n, err := strconv.Atoi(strings.Fields(rest)[i])
	require.NoError(v.t, err)
	return n
}

// peakMiB returns the most resident memory so far, including mapped files.
func (v *victim) peakMiB() int { return v.procNumber("status", "VmHWM:", 0) >> 10 }

func (v *victim) cpuTime() time.Duration {
	const userTicks, systemTicks, tick = 11, 12, 10 * time.Millisecond
	return time.Duration(v.procNumber("stat", ")", userTicks)+v.procNumber("stat", ")", systemTicks)) * tick
}

// assault is a running attacker.
type assault struct {
	attack
	tally func() tally
	kill  func()
}

// attack returns when attacks()[i] is under way. The attacker stands for another machine: it has an
// address of its own, and gets only the CPU time that broker and client leave.
func (v *victim) attack(i int) assault {
	arg, err := json.Marshal(order{i, net.IPv4(127, 0, 1, byte(1+i)), v.broker, v.nameServer, v.certs})
	require.NoError(v.t, err)
	cmd := exec.Command("chrt", "--idle", "0", os.Args[0], "-test.run=^TestAttacker$", "-order", string(arg))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	require.NoError(v.t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(v.t, err)
	p, err := proc.Start(cmd)
	require.NoError(v.t, err)
	v.t.Cleanup(p.Kill)
	answers := json.NewDecoder(out)
	a := assault{attack: attacks()[i], kill: p.Kill, tally: func() (now tally) {
		_, err := in.Write([]byte{0})
		require.NoError(v.t, err)
		require.NoError(v.t, answers.Decode(&now))
		return now
	}}
	a.tally()
	return a
}
