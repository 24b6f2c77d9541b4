package main

import (
	"io"
	"log/slog"

	"github.com/go-logr/logr"
	"github.com/spf13/cobra"
	"k8s.io/klog/v2"
	ctrllog "sigs.k8s.io/controller-runtime/pkg/log"

	"github.com/baokms/baokms/internal/cli"
)

// loggingFlags holds the values of --log-level and --log-format.
type loggingFlags struct {
	level, format *string
}

func addLoggingFlags(cmd *cobra.Command) *loggingFlags {
	return &loggingFlags{
		level:  cli.AddChoiceFlag(cmd, "log-level", "minimum log level: debug, info, warn or error", "info", "debug", "warn", "error"),
		format: cli.AddChoiceFlag(cmd, "log-format", "log format: json or text", cli.JSON, cli.Text),
	}
}

// setUpLogger returns a logger that writes to w, and redirects klog and controller-runtime to w.
func (l *loggingFlags) setUpLogger(w io.Writer) *slog.Logger {
	var level slog.Level
	// The flag accepts only valid levels, so this cannot fail.
	cobra.CheckErr(level.UnmarshalText([]byte(*l.level)))
	handler := func(level slog.Level) slog.Handler {
		options := &slog.HandlerOptions{Level: level, ReplaceAttr: renameStandardAttrs}
		if *l.format == cli.Text {
			return slog.NewTextHandler(w, options)
		}
		return slog.NewJSONHandler(w, options)
	}
	klog.SetLogger(logr.FromSlogHandler(handler(level)).WithName("client-go"))
	runtimeLevel := level
	if level == slog.LevelInfo {
		// At info level, controller-runtime logs every failed health probe without its cause.
		runtimeLevel = slog.LevelWarn
	}
	ctrllog.SetLogger(logr.FromSlogHandler(handler(runtimeLevel)))
	return slog.New(handler(level))
}

// renameStandardAttrs uses the provider's keys for the timestamp and the message. See
// docs/operate.md.
func renameStandardAttrs(groups []string, a slog.Attr) slog.Attr {
	if len(groups) > 0 {
		return a
	}
	switch a.Key {
	case slog.TimeKey:
		a.Key = "ts"
	case slog.MessageKey:
		a.Key = "message"
	case "source":
		// controller-runtime logs its event sources, which contain functions that JSON cannot encode.
		a.Value = slog.StringValue(a.Value.String())
	}
	return a
}
