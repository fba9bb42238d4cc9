package main

import (
	"context"
	"errors"
	"hash/crc32"
	"io"
	"os"

	"github.com/gorocketmq/rocketmq"
	"github.com/gorocketmq/rocketmq/admin"
	"github.com/gorocketmq/rocketmq/internal/base/run"
	"github.com/gorocketmq/rocketmq/internal/base/textfile"
	"github.com/gorocketmq/rocketmq/internal/sdk/msgfile"
)

// A chunk ends when it has this many messages or bytes.
const (
	chunkMessages       = 512
	chunkBytes          = 256 << 10
	chunksPerCheckpoint = 32
)

// chunk is what an export writes at once.
type chunk struct {
	messages []*rocketmq.MessageView
	next     []admin.QueueOffset // if not nil, a checkpoint follows
}

// writeMessages writes the selected messages from the checkpoint on, and moves that. Reading and
// writing take about the same time, so each has a goroutine.
func writeMessages(ctx context.Context, c *call, k *checkpoint, w io.Writer, shown *progressLine) error {
	src, err := newSource(ctx, c, k)
	if err == nil {
		err = k.save()
	}
	if err != nil {
		return err
	}
	shown.resumeAt(k.Messages)
	chunks, writer := make(chan chunk, 1), run.NewGroup(context.WithoutCancel(ctx))
	defer writer.Stop()
	var writeErr error
	writer.Go(func(context.Context) {
		if writeErr = writeChunks(c, chunks, k, w, shown); writeErr != nil {
			writer.Cancel(writeErr)
		}
	})
	err = readChunks(ctx, src, shown, func(next chunk) bool {
		select {
		case chunks <- next:
			return true
		case <-writer.Context().Done():
			return false
		}
	})
	close(chunks)
	writer.Wait()
	return errors.Join(writeErr, err)
}

// readChunks passes on chunks until pass returns false. The last one has a checkpoint, also after an error.
func readChunks(ctx context.Context, src *source, shown *progressLine, pass func(chunk) bool) (failure error) {
	var open chunk
	size, passed := 0, 0
	for m, err := range src.messages(ctx, shown) {
		if failure = err; err != nil {
			break
		}
		open.messages, size = append(open.messages, m), size+len(m.Body)+len(m.Properties)
		if len(open.messages) < chunkMessages && size < chunkBytes {
			continue
		}
		if passed++; passed%chunksPerCheckpoint == 0 {
			open.next = src.next.list()
		}
		if !pass(open) {
			return nil
		}
		open, size = chunk{messages: make([]*rocketmq.MessageView, 0, len(open.messages))}, 0
	}
	open.next = src.next.list()
	pass(open)
	return failure
}

func writeChunks(c *call, chunks <-chan chunk, k *checkpoint, w io.Writer, shown *progressLine) error {
	var lines []byte
	for next := range chunks {
		lines = lines[:0]
		for _, m := range next.messages {
			begin := len(lines)
			if lines = msgfile.Append(lines, m); len(lines)-begin > textfile.MaxSize {
				c.notef("The line of message %s is too long for rmq topic import. rmq topic copy takes the message.", m.ID)
			}
		}
		if _, err := w.Write(lines); err != nil {
			return err
		}
		shown.done.Add(int64(len(next.messages)))
		k.Messages, k.Bytes, k.Sum = k.Messages+int64(len(next.messages)), k.Bytes+int64(len(lines)), crc32.Update(k.Sum, crc32.IEEETable, lines)
		if next.next != nil {
			k.Offsets = next.next
			if err := k.save(); err != nil {
				return err
			}
		}
	}
	return nil
}

// flushBytes is how much a flusher lets pile up.
const flushBytes = 16 << 20

// flusher writes to a file, and has the disk catch up meanwhile, so that the last flush is short.
type flusher struct {
	file     *os.File
	unsynced int
	due      chan struct{} // has one slot
	syncing  *run.Group
	err      error // of the goroutine; systems report a failed write only once
}

func startFlusher(file *os.File) *flusher {
	f := &flusher{file: file, due: make(chan struct{}, 1), syncing: run.NewGroup(context.Background())}
	f.syncing.Go(func(context.Context) {
		for range f.due {
			if f.err == nil {
				f.err = file.Sync()
			}
		}
	})
	return f
}

func (f *flusher) Write(b []byte) (int, error) {
	n, err := f.file.Write(b)
	if f.unsynced += n; f.unsynced >= flushBytes {
		select {
		case f.due <- struct{}{}:
			f.unsynced = 0
		default:
		}
	}
	return n, err
}

// finish returns when all is on the disk.
func (f *flusher) finish() error {
	close(f.due)
	f.syncing.Stop()
	return errors.Join(f.err, f.file.Sync())
}
