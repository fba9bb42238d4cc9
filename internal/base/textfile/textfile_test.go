package textfile

import (
	"bytes"
	"encoding/binary"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/gorocketmq/rocketmq/internal/test/slow"
)

func encode(order binary.ByteOrder, text string) string {
	data, _ := binary.Append(nil, order, utf16.Encode([]rune(text)))
	return string(data)
}

func linesOf(r io.Reader) (lines []string, _ error) {
	for line, err := range Lines(r) {
		if err != nil {
			return lines, err
		}
		lines = append(lines, string(line))
	}
	return lines, nil
}

// savedForms returns a text as various programs save it.
func savedForms(text string) (forms []string) {
	for _, end := range []string{"\n", "\r\n", "\r"} {
		s := strings.ReplaceAll(text, "\n", end)
		forms = append(forms, s, mark+s, mark+mark+s, encode(binary.LittleEndian, mark+s), encode(binary.BigEndian, mark+s))
	}
	return forms
}

func TestAllFormsGiveTheSameText(t *testing.T) {
	const clean = "a=1\n\n\u4e0a \U0001f600 \ufffd\n"
	for _, form := range append(savedForms(clean), strings.ReplaceAll(clean, "\n", "\r\r\n"), strings.Replace(clean, "\n", "\n"+mark, 2)) {
		text, err := Decode([]byte(form))
		require.NoError(t, err, "%q", form)
		require.Equal(t, clean, string(text), "%q", form)
		lines, err := linesOf(iotest.OneByteReader(strings.NewReader(form)))
		require.NoError(t, err)
		require.Equal(t, clean, strings.Join(lines, "\n")+"\n", "%q", form)
	}
}

func TestOtherWideEncodingsAreRefused(t *testing.T) {
	wide := encode(binary.LittleEndian, mark+"a=1\n")
	for data, want := range map[string]string{
		wide[2:]:                          "nor UTF-16 with a byte order mark",
		encode(binary.BigEndian, "a=1\n"): "nor UTF-16 with a byte order mark",
		"\xff\xfe\x00\x00a\x00\x00\x00":   "line 1: the text has a zero byte",
		"\x00\x00\xfe\xff\x00\x00\x00a":   "line 1: the text has a zero byte",
	} {
		_, err := Decode([]byte(data))
		assert.ErrorContains(t, err, want, "%q", data)
		_, err = linesOf(strings.NewReader(data))
		assert.ErrorIs(t, err, errZero, "%q", data)
	}

	_, err := Decode([]byte("a=1\n" + wide))
	assert.ErrorContains(t, err, "line 2: the text has a zero byte")
	lines, err := linesOf(strings.NewReader("a\nb\x00c\n"))
	assert.NoError(t, err)
	assert.Equal(t, []string{"a", "b\x00c"}, lines, "later lines of a stream are data")
}

func TestDamagedUTF16IsRefused(t *testing.T) {
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		good := encode(order, mark+"a\nb")
		high, low := encode(order, "\U0001f600")[:2], encode(order, "\U0001f600")[2:]
		for _, damage := range []string{"x", high, high + encode(order, "c\n"), low + encode(order, "\ufffd\n")} {
			lines, err := linesOf(strings.NewReader(good + damage))
			assert.ErrorIs(t, err, errDamaged, "%q", damage)
			assert.Equal(t, []string{"a"}, lines)
			_, err = Decode([]byte(good + damage))
			assert.ErrorContains(t, err, "line 2: the UTF-16 text is damaged", "%q", damage)
		}
	}
}

func TestValid(t *testing.T) {
	for value, want := range map[string]bool{"\u4e0a \U0001f600": true, "p\xe4ss": false, "p\ufffdss": false, "p\x00": false} {
		assert.Equal(t, want, Valid(value), "%q", value)
	}
}

func TestSizeLimit(t *testing.T) {
	slow.Test(t)
	path := filepath.Join(t.TempDir(), "large")
	require.NoError(t, os.WriteFile(path, bytes.Repeat([]byte("x"), MaxSize), 0o600))
	text, err := Read(path)
	require.NoError(t, err)
	_, err = linesOf(io.MultiReader(bytes.NewReader(text), strings.NewReader("more")))
	require.ErrorIs(t, err, errTooLong)
	require.NoError(t, os.Truncate(path, MaxSize+1))
	_, err = Read(path)
	require.ErrorContains(t, err, path+": the file is larger than the limit of 16 MiB")
}

func TestLinesKeepData(t *testing.T) {
	lines, err := linesOf(strings.NewReader("a\rb\xff\n c\rd "))
	require.NoError(t, err)
	require.Equal(t, []string{"a\rb\xff", " c\rd "}, lines)
}

func TestLinesArriveBeforeAnError(t *testing.T) {
	for _, text := range []string{"y\nhalf", encode(binary.LittleEndian, mark+"y\nhalf")} {
		lines, err := linesOf(io.MultiReader(strings.NewReader(text), iotest.ErrReader(io.ErrClosedPipe)))
		require.ErrorIs(t, err, io.ErrClosedPipe)
		require.Equal(t, []string{"y"}, lines)
	}
}

func TestShortFirstLineDoesNotWaitForMore(t *testing.T) {
	for _, first := range []string{"y", ""} {
		more := strings.NewReader("more")
		for line, err := range Lines(io.MultiReader(strings.NewReader(first+"\n"), more)) {
			require.NoError(t, err)
			require.Equal(t, first, string(line))
			break
		}
		require.Equal(t, len("more"), more.Len())
	}
}

func FuzzDecode(f *testing.F) {
	for _, form := range savedForms("a=1\n\U0001f600") {
		f.Add([]byte(form))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = linesOf(bytes.NewReader(data))
		text, err := Decode(data)
		if err != nil {
			return
		}
		require.False(t, bytes.ContainsAny(text, "\r\x00") || bytes.HasPrefix(text, []byte(mark)), "%q", text)
		if utf8.Valid(text) && !bytes.HasSuffix(text, []byte("\n\n")) {
			for _, form := range savedForms(string(text)) {
				if again, err := Decode([]byte(form)); err == nil {
					require.Equal(t, string(text), string(again), "%q", form)
				}
			}
		}
	})
}
