package main

import (
	"bytes"
	"encoding/binary"
	"os"
	"strings"
	"testing"
)

func TestOnlyProxySelectsItsRows(t *testing.T) {
	s := settings{only: "proxy"}
	if others, ws := networkWorkloads(s), proxyWorkloads(s); len(others) != 0 || len(ws) != len(proxyRows) {
		t.Errorf("%d rows at the broker, %d at the proxy", len(others), len(ws))
	}
	if ws := proxyWorkloads(settings{only: "ordered"}); len(ws) != 0 {
		t.Errorf("got %+v", ws)
	}
}

func TestRoutesNameTheRelay(t *testing.T) {
	frame := func(body string) []byte {
		const header = `{"remark":"127.0.0.1:80"}`
		b := binary.BigEndian.AppendUint32(nil, uint32(4+len(header)+len(body)))
		return append(binary.BigEndian.AppendUint32(b, uint32(len(header))), header+body...)
	}
	answer := frame(`{"0":"127.0.0.1:80","1":"127.0.0.1:8080"}`)
	got, err := readdressed(bytes.NewReader(answer), "127.0.0.1:80", "127.0.0.1:12345")
	if want := frame(`{"0":"127.0.0.1:12345","1":"127.0.0.1:8080"}`); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := readdressed(bytes.NewReader(answer[:len(answer)-1]), "a", "b"); err == nil {
		t.Error("a truncated frame passes")
	}
}

func TestCountAcks(t *testing.T) {
	for name, tt := range map[string]struct {
		stored int64
		body   string
		want   int
	}{
		"first message": {10, `{"ao":0,"c":"g"}`, 1},
		"batch":         {19, `{"ao":0,"aol":[3,4,5],"c":"g"}`, 3},
		"checkpoint":    {10, `{"so":0,"n":32,"c":"g"}`, 0},
		"other group":   {10, `{"ao":1,"c":"h"}`, 0},
		"too early":     {9, `{"ao":1,"c":"g"}`, 0},
		"too late":      {20, `{"ao":1,"c":"g"}`, 0},
	} {
		if got := countAcks([]record{{tt.stored, []byte(tt.body)}}, "g", 10, 20); got != tt.want {
			t.Errorf("%s: got %d, want %d", name, got, tt.want)
		}
	}
}

func TestProxyDocs(t *testing.T) {
	s, docs := settings{results: t.TempDir()}, t.TempDir()
	res := result{Name: "proxy"}
	for _, w := range proxyWorkloads(s) {
		res.Reports = append(res.Reports, report{Workload: w.Name, goals: w.goals, Rounds: []round{{Points: []point{{Rate: 1000}, {Rate: 3000}}}}})
	}
	if err := res.finish(s); err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(res.Table, "NOT met"); n != 2 {
		t.Errorf("three times Java's rate misses %d targets:\n%s", n, res.Table)
	}
	page := prepareDocs(t, docs)
	if err := os.WriteFile(page, []byte("<!-- generated: proxy --><!-- end: proxy -->"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := docsMain([]string{s.results, docs}); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(page); err != nil || !strings.Contains(string(b), figuresOnly(res.Table)) {
		t.Errorf("%v:\n%s", err, b)
	}
}
