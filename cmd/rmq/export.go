package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// partialSuffix is that of an export until it is complete.
const partialSuffix = ".partial"

func exportCommand() command {
	return command{
		use: "export TOPIC [FILE]", summary: "Write the messages of a topic as JSON Lines",
		details: `It joins no group and moves no offsets. It ends with the messages that the topic
had at the start; at a busy broker, those of the last seconds may be missing.

The file is called FILE.partial until it is complete and on the disk. Only its
owner can read it. Without FILE, or with -, the lines go to standard output, and
the export cannot be resumed. If no message matches, the exit code is 4.

` + positionHelp,
		examples: []string{
			"rmq topic export orders orders.jsonl",
			"rmq topic export orders orders.jsonl --resume",
			"rmq topic export orders --from 2h --key order-1001",
		},
		flags: append(sourceFlags(), resumeFlag(), boolFlag("force", "replace FILE and FILE.partial")),
		run:   exportTopic,
	}
}

func exportTopic(ctx context.Context, c *call) error {
	name := cmp.Or(c.arg(1), "-")
	if name == "-" {
		k, err := c.noCheckpoint()
		if err != nil {
			return err
		}
		shown := c.startProgressBesideOutput("Exported", "message")
		err = writeMessages(ctx, c, k, c.stdout, shown)
		shown.stop()
		return k.finish(err, k.Messages > 0)
	}
	path, err := filepath.Abs(name)
	if err == nil {
		err = checkExportName(c, name)
	}
	if err != nil {
		return err
	}
	k, err := c.openCheckpoint(c.arg(0), path)
	if err != nil {
		return err
	}
	f, err := openPartial(c, k, name+partialSuffix)
	if err != nil {
		k.release()
		return err
	}
	shown := c.startProgress("Exported", "message", 0)
	// Without this, a loss of power could leave a part under the final name.
	flusher := startFlusher(f)
	err = writeMessages(ctx, c, k, flusher, shown)
	err = errors.Join(err, flusher.finish())
	shown.stop()
	if err = errors.Join(err, f.Close()); err == nil {
		err = checkExportName(c, name)
	}
	if err == nil {
		err = os.Rename(f.Name(), name)
	} else if k.Messages == 0 {
		_ = os.Remove(f.Name()) // the other error matters
	}
	if err := k.finish(err, k.Messages > 0); err != nil {
		return err
	}
	return c.done(object{"topic": c.arg(0), "file": name, "messages": k.Messages}, "Exported %s to %s.", count(k.Messages, "message"), name)
}

func checkExportName(c *call, name string) error {
	switch info, err := os.Lstat(name); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file; to write to standard output, omit FILE", name)
	case !c.cmd.Bool("force"):
		return fmt.Errorf("%s exists; replace it with --force", name)
	}
	return nil
}

// openPartial creates the file, or cuts it back to the checkpoint.
func openPartial(c *call, k *checkpoint, name string) (*os.File, error) {
	if !k.resumed {
		if c.cmd.Bool("force") {
			_ = os.Remove(name) // if it stays, the next step fails
		}
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if errors.Is(err, fs.ErrExist) {
			err = fmt.Errorf("%s exists; continue that export with --resume, or start again with --force", name)
		}
		return f, err
	}
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("%w; start again without --resume", err)
	}
	sum := crc32.NewIEEE()
	if _, err = io.CopyN(sum, f, k.Bytes); errors.Is(err, io.EOF) || err == nil && sum.Sum32() != k.Sum {
		err = fmt.Errorf("%s has changed since the export stopped; start again with --force instead of --resume", name)
	}
	if err == nil {
		err = f.Truncate(k.Bytes)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
