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

// nameFile has the name of the node that keeps its data in the folder.
const nameFile = "name"

// KeptName is the name of the node that keeps its data in dir: the one given, or else
// that of the process before, for which jobs wait, or else a new one.
func KeptName(dir, given, kind string, log *slog.Logger) (string, error) {
	file := filepath.Join(dir, nameFile)
	b, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("name of the node in %s: %w", dir, err)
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
		log.Warn("another node's data: jobs with shards in this folder wait for that node", "dir", dir, "node", was, "now", given)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("folder of the node: %w", err)
	}
	if err := checkpoint.WriteFile(file, []byte(given+"\n")); err != nil {
		return "", fmt.Errorf("name of the node in %s: %w", dir, err)
	}
	return given, nil
}
