package consume

import (
	"fmt"
	"runtime/debug"

	"github.com/gorocketmq/rocketmq"
)

// With order by key, a page first waits in the lane of its queue. A worker finds the keys and
// moves the messages to the lanes of these keys, where they are handled as those of a queue would
// be. The connection's reader cannot do that, because the key may come from the application's code.

// sortByKey moves the messages of a page from the lane of their queue to those of their keys.
func (d *dispatcher) sortByKey(l *lane, w *work) {
	p, q := w.p, w.p.q
	keys := make([]string, len(w.views))
	if !q.gaps.filling() { // or else the page comes after all that have begun
		for i, v := range w.views {
			keys[i] = d.keyOf(p, i, v)
		}
		q.mu.Lock()
		p.keys = keys
		q.mu.Unlock()
		d.pushByKey(l, w, keys)
	}
	w.pos.Store(int32(len(keys)))
}

// keyOf returns the key of v, which is message i of a page, or "" if it cannot be derived.
func (d *dispatcher) keyOf(p *page, i int, v *rocketmq.MessageView) string {
	if d.topic.key == nil {
		return v.ShardingKey
	}
	defer func() {
		if r := recover(); r != nil {
			d.c.log.Error("the function for keys panicked, the message has no key", "message", v, "panic", fmt.Sprint(r), "stack", string(debug.Stack()))
		}
	}()
	if !p.sealed(i) {
		return d.topic.key(v)
	}
	opened, err := p.open(&d.c.inflate, i, v)
	if err != nil {
		return "" // it is reported when its turn has come
	}
	return d.topic.key(opened)
}

// pushByKey gives the lane of each key one piece of work with its messages of a page. It wakes no
// worker: the caller is one, and starts others as needed.
func (d *dispatcher) pushByKey(l *lane, all *work, keys []string) {
	views, index, lanes := make([]*rocketmq.MessageView, len(keys)), make([]int32, len(keys)), make([]*lane, len(keys))
	d.mu.Lock()
	defer d.mu.Unlock()
	distinct := 0
	for i, key := range keys {
		lanes[i] = l.ofKey(key)
		if lanes[i].incoming++; lanes[i].incoming == 1 {
			distinct++
		}
	}
	works := make([]work, distinct)
	for i, k := range lanes {
		if n := k.incoming; k.filling == nil {
			k.filling, works = &works[0], works[1:]
			k.filling.p = all.p
			k.filling.views, views = views[:0:n], views[n:]
			k.filling.index, index = index[:0:n], index[n:]
		}
		w := k.filling
		w.views, w.index = append(w.views, all.views[i]), append(w.index, int32(i))
		if k.incoming--; k.incoming == 0 {
			k.filling = nil
			k.items.Push(w)
			d.offerLocked(k)
		}
	}
}

// firstKey returns the key of the first unfinished message, false if there is none or its key
// is not known.
func (q *queue) firstKey() (string, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range q.pages {
		if i := p.lowest(); i < len(p.keys) {
			return p.keys[i], true
		} else if i < len(p.views) {
			break
		}
	}
	return "", false
}
