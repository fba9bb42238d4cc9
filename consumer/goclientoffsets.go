package consumer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/gorocketmq/rocketmq"
)

// GoClientOffsets is like [FileOffsets], with the files of the official Go client (rocketmq-client-go):
// dir/GROUP/IP@INSTANCE/offset.json. A broadcasting instance that changes from that client to this one,
// or back, continues where it has stopped.
//
// An empty dir means that client's default: the environment variable rocketmq.client.localOffsetStoreDir,
// or $HOME/.rocketmq_client_go. instance is the name that was given to its WithInstance, followed by
// "@" and the unit name if there is one. If the address of the machine has changed, the store takes over
// the newest file of that instance. An empty instance means the process id, as there, so that offsets
// seldom outlive the process.
func GoClientOffsets(dir, instance string) OffsetStore {
	dir = cmp.Or(dir, os.Getenv("rocketmq.client.localOffsetStoreDir"), filepath.Join(os.Getenv("HOME"), ".rocketmq_client_go"))
	return newFileOffsets(dir, func(group string) *offsetFile {
		f := &offsetFile{format: goClientFormat{}}
		if namespace, _, ok := strings.Cut(group, "%"); ok {
			f.topicPrefix = namespace + "%"
		}
		f.path = filepath.Join(dir, group, goClientIP()+"@"+cmp.Or(instance, strconv.Itoa(os.Getpid())), goClientFile)
		if instance != "" {
			f.predecessor = func() string { return newestGoClientFile(filepath.Join(dir, group), instance) }
		}
		return f
	})
}

const goClientFile = "offset.json"

// goClientIP returns the address in the ids of the official Go client, "" if the machine has none.
func goClientIP() string {
	interfaces, _ := net.Interfaces()
	for _, i := range interfaces {
		if i.Flags&(net.FlagUp|net.FlagLoopback) != net.FlagUp {
			continue
		}
		addrs, _ := i.Addrs()
		for _, a := range addrs {
			if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && !n.IP.IsLoopback() {
				return n.IP.String()
			}
		}
	}
	return ""
}

// newestGoClientFile returns the file of an instance, or of any if that is "", in the directory of
// a group. It returns "" if there is none.
func newestGoClientFile(groupDir, instance string) (path string) {
	entries, _ := os.ReadDir(groupDir)
	var newest time.Time
	for _, e := range entries {
		if _, name, _ := strings.Cut(e.Name(), "@"); instance != "" && name != instance {
			continue
		}
		p := filepath.Join(groupDir, e.Name(), goClientFile)
		if info, err := os.Stat(p); err == nil && (path == "" || info.ModTime().After(newest)) {
			path, newest = p, info.ModTime()
		}
	}
	return path
}

// goClientFormat is a JSON object whose keys are strings with the JSON of a queue.
type goClientFormat struct{}

type goClientTable struct {
	Offsets map[string]*int64 `json:"offsetTable"`
}

type goClientQueue struct {
	Topic  string `json:"topic"`
	Broker string `json:"brokerName"`
	ID     int    `json:"queueId"`
}

func (goClientFormat) encode(table map[rocketmq.Queue]int64) []byte {
	t := goClientTable{make(map[string]*int64, len(table))}
	for q, off := range table {
		key, _ := json.Marshal(goClientQueue(q)) // strings and numbers cannot fail
		t.Offsets[string(key)] = &off
	}
	data, _ := json.Marshal(t)
	return data
}

func (goClientFormat) decode(data []byte) (map[rocketmq.Queue]int64, error) {
	var t goClientTable
	if err := json.Unmarshal(bytes.TrimPrefix(data, []byte("\xef\xbb\xbf")), &t); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	if t.Offsets == nil {
		return nil, fmt.Errorf("%w: offsetTable is missing", errDamaged)
	}
	table := make(map[rocketmq.Queue]int64, len(t.Offsets))
	for key, off := range t.Offsets {
		var q goClientQueue
		if err := json.Unmarshal([]byte(key), &q); err != nil || q.Topic == "" || q.Broker == "" || q.ID < 0 {
			return nil, fmt.Errorf("%w: %.300q is no queue", errDamaged, key)
		}
		if off == nil {
			return nil, fmt.Errorf("%w: the offset of %.300q is null", errDamaged, key)
		}
		if *off >= 0 { // that client writes -1 for a queue without an offset
			table[rocketmq.Queue(q)] = *off
		}
	}
	return table, nil
}
