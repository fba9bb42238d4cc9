package h2

import (
	"golang.org/x/net/http2/hpack"
)

// head is the header block that is being read.
type head struct {
	stream           *stream // nil between blocks
	encoded, decoded int     // its size so far
}

// readHead decodes a part of a header block. That is also necessary for streams that will be refused,
// because later blocks refer to it.
func (r *reader) readHead(f frame) (err error) {
	h, part := &r.head, f.payload
	switch {
	case h.stream == nil && f.kind == frameHeaders:
		if part, err = f.content(); err != nil {
			return err
		}
		*h = head{stream: newStream(r.conn, f)}
	case h.stream == nil || f.kind != frameContinuation || f.stream != h.stream.id:
		return violation{codeProtocol, "the frames of a header block are not in sequence"}
	}
	if _, err = r.decoder.Write(part); err == nil && f.flags&flagEndHeaders != 0 {
		err = r.decoder.Close()
	}
	if err != nil {
		return violation{codeCompression, err.Error()}
	}
	if h.encoded += frameHead + len(part); h.encoded > 2*MaxHeader || h.decoded > MaxHeader {
		return violation{codeCalmDown, "the headers of a call are too large"}
	}
	return nil
}

func (r *reader) addField(f hpack.HeaderField) {
	r.head.decoded += int(f.Size())
	switch req := r.head.stream.request; f.Name {
	case ":method":
		req.Method = f.Value
	case ":path":
		req.URL.Path = f.Value
	default:
		if name, wanted := r.server.headers[f.Name]; wanted && req.Header[name] == nil {
			req.Header[name] = []string{f.Value}
		}
	}
}

// open accepts or refuses the stream whose headers are complete. The caller holds mu.
func (r *reader) open() {
	st := r.head.stream
	r.head.stream = nil
	switch {
	case st.id <= r.lastStream: // request trailers, which gRPC does not have
		if old := r.streams[st.id]; old != nil {
			old.reset(codeProtocol)
		}
		return
	case st.request.Method == "" || st.url.Path == "":
		st.reset(codeProtocol)
	case len(r.streams) >= maxStreams || r.closing:
		st.reset(codeRefused)
	default:
		r.streams[st.id], r.opened = st, append(r.opened, st)
	}
	r.lastStream = st.id
}
