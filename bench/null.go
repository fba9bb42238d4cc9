package main

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync/atomic"
)

// A nullServer is a name server and a broker with one topic that responds
// immediately and stores nothing. So it measures the speed of the client alone. It
// answers in the encoding of the request, JSON or binary, and counts messages
// instead of storing them. Like a good server, it writes its responses after it has
// read all available input.
type nullServer struct {
	broker string // address of the broker, for the route
	stored atomic.Int64
	pull   nullPull
}

// nullMain runs the null broker. It serves the addresses of name server and broker
// until it is killed.
func nullMain(args []string) error {
	if len(args) != 4 {
		return errors.New("want the addresses of name server and broker, and the number and size of messages to consume")
	}
	count, err1 := strconv.ParseInt(args[2], 10, 64)
	size, err2 := strconv.Atoi(args[3])
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	s := &nullServer{broker: args[1]}
	s.pull.init(count, size)
	failed := make(chan error)
	for _, addr := range args[:2] {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			return err
		}
		go func() { failed <- s.accept(l) }()
	}
	fmt.Println("null broker ready")
	return <-failed
}

func (s *nullServer) accept(l net.Listener) error {
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer conn.Close()
			_ = s.serve(conn) // the client notices
		}()
	}
}

const nullBuffer = 256 << 10

// serve handles requests until the connection ends.
func (s *nullServer) serve(conn net.Conn) error {
	in := bufio.NewReaderSize(conn, nullBuffer)
	var out, spare []byte
	for {
		if len(out) > 0 && (in.Buffered() == 0 || len(out) > nullBuffer) {
			if _, err := conn.Write(out); err != nil {
				return err
			}
			out = out[:0]
		}
		b, err := in.Peek(8)
		if err != nil {
			return err
		}
		total, head := int(binary.BigEndian.Uint32(b)), int(binary.BigEndian.Uint32(b[4:])&0xFFFFFF)
		encoding := b[4]
		if encoding > binaryEncoding || head > total-4 {
			return fmt.Errorf("invalid frame: lengths %d, %d, encoding %d", total, head, encoding)
		}
		size := 4 + total
		frame := spare
		if size <= nullBuffer {
			if frame, err = in.Peek(size); err != nil { // no copy
				return err
			}
		} else {
			frame = append(frame[:0], make([]byte, size)...)
			if _, err := io.ReadFull(in, frame); err != nil {
				return err
			}
			spare = frame
		}
		if out, err = s.answer(out, header{frame[8 : 8+head], encoding == binaryEncoding}, frame[8+head:]); err != nil {
			return err
		}
		if size <= nullBuffer {
			if _, err := in.Discard(size); err != nil {
				return err
			}
		}
	}
}

// Request codes whose responses have contents.
const (
	reqSend           = 10
	reqPull           = 11
	reqQueryOffset    = 14
	reqMaxOffset      = 30
	reqMinOffset      = 31
	reqHeartbeat      = 34
	reqConsumerIDs    = 38
	reqRoute          = 105
	reqSendV2         = 310
	reqSendBatch      = 320
	flagOneway        = 2
	nullOffsetID      = "7F00000100002A9F0000000000000004"
	codeNoOffset      = 22
	codeNotFoundTopic = 17
)

// answer appends the response to a request, unless it is one-way.
func (s *nullServer) answer(out []byte, head header, body []byte) ([]byte, error) {
	code, opaque, flag, ok := head.fixed()
	if !ok {
		return out, fmt.Errorf("a header without code, opaque or flag: %q", head.raw)
	}
	a := reply{out: out, binary: head.binary, opaque: opaque, silent: flag&flagOneway != 0}
	switch code {
	case reqSend, reqSendV2:
		a.begin(0)
		a.sent(head, s.stored.Add(1)-1, 1)
	case reqSendBatch:
		n := batched(body)
		a.begin(0)
		a.sent(head, s.stored.Add(int64(n))-int64(n), n)
	case reqRoute:
		if string(head.field("topic")) != topic {
			a.begin(codeNotFoundTopic)
			break
		}
		a.begin(0)
		a.body = fmt.Appendf(nil, `{"brokerDatas":[{"brokerAddrs":{"0":%q},"brokerName":"null","cluster":"null"}],`+
			`"queueDatas":[{"brokerName":"null","perm":6,"readQueueNums":%d,"topicSysFlag":0,"writeQueueNums":%[2]d}]}`, s.broker, queues)
	case reqMaxOffset:
		// Without messages to consume, queue 0 has the count of the whole topic.
		n := s.pull.each
		if q, _ := head.number("queueId"); q == 0 && n == 0 {
			n = s.stored.Load()
		}
		a.begin(0)
		a.number("offset", n)
	case reqMinOffset:
		a.begin(0)
		a.number("offset", 0)
	case reqQueryOffset:
		a.begin(codeNoOffset)
	case reqHeartbeat:
		s.pull.join(body)
		a.begin(0)
	case reqConsumerIDs:
		a.begin(0)
		a.body = s.pull.members()
	case reqPull:
		s.pull.answer(&a, head)
	default:
		a.begin(0)
	}
	return a.end(), nil
}

// batched returns the number of messages in a batch. Each starts with its length.
func batched(body []byte) (n int) {
	for len(body) >= 4 {
		size := int(binary.BigEndian.Uint32(body))
		if size < 4 || size > len(body) {
			break
		}
		body = body[size:]
		n++
	}
	return n
}
