package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"tributary/checkpoint"
)

// nameFile is the file in a node's folder that records the node's name.
const nameFile = "name"

// KeptName returns the name of the node that keeps its data in dir, and records it there. Without a given name it
// reuses the recorded one, because jobs wait for that name. If neither exists, it generates a name.
func KeptName(dir, given, kind string, log *slog.Logger) (string, error) {
	file := filepath.Join(dir, nameFile)
	b, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("read the node's name in %s: %w", dir, err)
	}
	was := strings.TrimSpace(string(b))
	switch {
	case given == "" && was != "":
		return was, nil
	case given == "":
		given = DefaultName(kind)
	case given == was:
		return given, nil
	case was != "":
		log.Warn("the folder holds another node's data: jobs with shards in this folder wait for that node", "dir", dir, "node", was, "now", given)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("create the node's folder: %w", err)
	}
	if err := checkpoint.WriteFile(file, []byte(given+"\n")); err != nil {
		return "", fmt.Errorf("record the node's name in %s: %w", dir, err)
	}
	return given, nil
}
