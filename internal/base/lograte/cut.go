package lograte

import "log/slog"

// maxValue limits texts and errors, because a peer may have chosen their length. It leaves room
// for a stack trace.
const maxValue = 16 << 10

// shortened returns a copy of a record whose long values are cut.
func shortened(r slog.Record) slog.Record {
	short := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	for a := range r.Attrs {
		short.AddAttrs(cut(a))
	}
	return short
}

func cut(a slog.Attr) slog.Attr {
	switch a.Value.Any().(type) {
	case string, error, []string:
		if text := a.Value.String(); len(text) > maxValue {
			return slog.String(a.Key, text[:maxValue]+"...")
		}
	}
	return a
}
