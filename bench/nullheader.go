package main

import (
	"bytes"
	"encoding/binary"
	"strconv"
)

// A binary header has code (2 bytes), language (1), version (2), opaque (4), flag (4), remark and
// fields. The last two start with their length (4), as do the name (2) and value (4) of a field.
const (
	binaryEncoding             = 1
	opaqueAt, flagAt, remarkAt = 5, 9, 13
	fieldsAt                   = 21 // without a remark, which requests do not have
)

// A header is the header of a request to the null broker.
type header struct {
	raw    []byte
	binary bool
}

// fixed returns the parts that every header has.
func (h header) fixed() (code, opaque, flag int64, ok bool) {
	if !h.binary {
		code, ok1 := digits(h.after(`"code":`))
		opaque, ok2 := digits(h.after(`"opaque":`))
		flag, ok3 := digits(h.after(`"flag":`))
		return code, opaque, flag, ok1 && ok2 && ok3
	}
	be := binary.BigEndian
	if len(h.raw) < fieldsAt || be.Uint32(h.raw[remarkAt:]) != 0 {
		return 0, 0, 0, false
	}
	return int64(be.Uint16(h.raw)), int64(be.Uint32(h.raw[opaqueAt:])), int64(be.Uint32(h.raw[flagAt:])), true
}

// after returns what follows a name in JSON. Quotes in strings are escaped, so the name cannot
// be part of one.
func (h header) after(name string) []byte {
	_, rest, _ := bytes.Cut(h.raw, []byte(name))
	return rest
}

// field returns the value of a field, or nil. The header must have passed fixed.
func (h header) field(name string) []byte {
	if !h.binary {
		value, _, _ := bytes.Cut(h.after(`"`+name+`":"`), []byte(`"`))
		return value
	}
	for rest := h.raw[fieldsAt:]; len(rest) > 0; {
		var key, value []byte
		key, rest = cutSized(rest, 2)
		value, rest = cutSized(rest, 4)
		if string(key) == name {
			return value
		}
	}
	return nil
}

func (h header) number(name string) (int64, bool) { return digits(h.field(name)) }

// cutSized splits off a text that follows a length of width bytes; nil if b is too short.
func cutSized(b []byte, width int) (text, rest []byte) {
	if len(b) < width {
		return nil, nil
	}
	var n int64
	for _, c := range b[:width] {
		n = n<<8 | int64(c)
	}
	if b = b[width:]; n > int64(len(b)) {
		return nil, nil
	}
	return b[:n], b[n:]
}

// digits returns the number at the start of b.
func digits(b []byte) (n int64, ok bool) {
	for i := 0; i < len(b) && '0' <= b[i] && b[i] <= '9'; i++ {
		n, ok = n*10+int64(b[i]-'0'), true
	}
	return n, ok
}

// reply builds one frame. If it is silent or was never started, there is none.
type reply struct {
	out    []byte
	opaque int64
	silent bool
	binary bool
	value  int // start of the current binary value in out
	at     int // start of the frame in out
	begun  bool
	fields bool
	body   []byte
	patch  func(body []byte) // changes the frame's copy of body
}

func (a *reply) begin(code int64) {
	if a.silent {
		return
	}
	a.begun, a.at = true, len(a.out)
	if a.binary {
		var b [8 + fieldsAt]byte
		binary.BigEndian.PutUint16(b[8:], uint16(code))
		binary.BigEndian.PutUint32(b[8+opaqueAt:], uint32(a.opaque))
		binary.BigEndian.PutUint32(b[8+flagAt:], 1)
		a.out = append(a.out, b[:]...)
		return
	}
	a.out = append(a.out, "\x00\x00\x00\x00\x00\x00\x00\x00"+`{"code":`...)
	a.out = strconv.AppendInt(a.out, code, 10)
	a.out = append(a.out, `,"flag":1,"language":"JAVA","opaque":`...)
	a.out = strconv.AppendInt(a.out, a.opaque, 10)
	a.out = append(a.out, `,"serializeTypeCurrentRPC":"JSON","version":401,"extFields":{`...)
}

// text starts a field; its value follows.
func (a *reply) text(name string) {
	if a.binary {
		a.out = append(append(append(a.out, 0, byte(len(name))), name...), 0, 0, 0, 0)
		a.value = len(a.out)
		return
	}
	if a.fields {
		a.out = append(a.out, ',')
	}
	a.fields = true
	a.out = append(append(append(a.out, '"'), name...), `":"`...)
}

func (a *reply) endText() {
	if a.binary {
		a.putLength(a.value)
	} else {
		a.out = append(a.out, '"')
	}
}

// putLength writes the length of out[from:] in front of it.
func (a *reply) putLength(from int) {
	binary.BigEndian.PutUint32(a.out[from-4:], uint32(len(a.out)-from))
}

func (a *reply) number(name string, n int64) {
	if !a.begun {
		return
	}
	a.text(name)
	a.out = strconv.AppendInt(a.out, n, 10)
	a.endText()
}

// sent responds to a send of n messages, which got the offsets from first on.
func (a *reply) sent(head header, first int64, n int) {
	if !a.begun {
		return
	}
	a.text("msgId")
	for i := range n {
		if i > 0 {
			a.out = append(a.out, ',')
		}
		a.out = append(a.out, nullOffsetID...)
	}
	a.endText()
	queue, ok := head.number("queueId")
	if !ok {
		queue, _ = head.number("e") // the short name
	}
	a.number("queueId", queue)
	a.number("queueOffset", first)
}

func (a *reply) end() []byte {
	if !a.begun {
		return a.out
	}
	var encoding uint32
	if a.binary {
		encoding = binaryEncoding
		a.putLength(a.at + 8 + fieldsAt)
	} else {
		a.out = append(a.out, "}}"...)
	}
	head := len(a.out) - a.at - 8
	binary.BigEndian.PutUint32(a.out[a.at:], uint32(4+head+len(a.body)))
	binary.BigEndian.PutUint32(a.out[a.at+4:], encoding<<24|uint32(head))
	a.out = append(a.out, a.body...)
	if a.patch != nil {
		a.patch(a.out[len(a.out)-len(a.body):])
	}
	return a.out
}
