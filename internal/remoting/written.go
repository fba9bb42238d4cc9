package remoting

// notices are the functions that wait for parts of the output to be written.
type notices struct {
	written uint64   // bytes since the connection was opened
	waiting []notice // in the order of their positions
}

type notice struct {
	position uint64
	call     func()
}

// advance counts written bytes, and removes and returns the notices that are due.
func (n *notices) advance(bytes int) []notice {
	n.written += uint64(max(bytes, 0))
	i := 0
	for i < len(n.waiting) && n.waiting[i].position <= n.written {
		i++
	}
	due := n.waiting[:i]
	n.waiting = n.waiting[i:]
	return due
}

// AfterWritten calls f when the operating system has all output that is queued now. It never does if the
// connection closes first. f must not block.
func (c *Conn) AfterWritten(f func()) {
	o := &c.out
	o.mu.Lock()
	queued := o.queued()
	open := !o.closed
	if open && queued > 0 {
		o.notices.waiting = append(o.notices.waiting, notice{o.notices.written + uint64(queued), f})
	}
	o.mu.Unlock()
	if open && queued == 0 {
		f()
	}
}
