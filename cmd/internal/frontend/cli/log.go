package cli

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"

	"tributary/cmd/internal/bridge/training"
)

// Log is a group of flags about logging.
type Log struct {
	Level  string `name:"log-level" help:"Log level: debug, info, warn or error." default:"info" enum:"debug,info,warn,error"`
	Format string `name:"log-format" help:"Log format: text or json." default:"text" enum:"text,json"`
}

// New returns a logger that writes to stderr.
func (l Log) New() *slog.Logger {
	var level slog.Level
	if err := level.UnmarshalText([]byte(l.Level)); err != nil {
		level = slog.LevelInfo // This cannot happen, because kong has validated the level.
	}
	o := &slog.HandlerOptions{Level: level}
	if l.Format == "json" {
		return slog.New(slog.NewJSONHandler(os.Stderr, o))
	}
	return slog.New(slog.NewTextHandler(os.Stderr, o))
}

// connectionLog returns the logger for a worker's connections to the brokers. The launcher of a list of machines prints
// one line for a lost machine, so under it they write to its log file.
func (d Direct) connectionLog(usual *slog.Logger) *slog.Logger {
	log, _, _ := LogFile(cmp.Or(d.launcherLog, training.MachinesOfLauncher().Log)) // It stays open until the process exits.
	return cmp.Or(log, usual)
}

// LogFile returns a logger that appends JSON lines to a file, and a function that closes the file.
func LogFile(name string) (*slog.Logger, func() error, error) {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, nil, fmt.Errorf("log: %w", err)
	}
	return slog.New(slog.NewJSONHandler(f, nil)), f.Close, nil
}
