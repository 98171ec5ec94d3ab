package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"tributary/checkpoint"
	"tributary/comm"
)

// nameFile is the file in a node's data folder that stores the node's name.
const nameFile = "name"

// KeptName returns the name of the node that keeps its data in dir. A name that the user gave takes precedence. Next
// comes the name stored in dir, because jobs with shards in that folder wait for a node of that name. With neither,
// KeptName generates a name. It writes nothing: call [KeepName] once the node has started.
func KeptName(dir, given, kind string, log *slog.Logger) (string, error) {
	was, err := storedName(dir)
	if err != nil {
		return "", err
	}
	name := cmp.Or(given, was, DefaultName(kind))
	if err := comm.ValidToken(name); err != nil {
		return "", fmt.Errorf("node name: %w; choose another --name", err)
	}
	if was != "" && name != was {
		log.Warn("another node's data: jobs with shards in this folder wait for that node", "dir", dir, "node", was, "now", name)
	}
	return name, nil
}

// KeepName saves the node's name in its data folder dir, where [KeptName] finds it after a restart.
func KeepName(dir, name string) error {
	if was, err := storedName(dir); err != nil || was == name {
		return err
	}
	if err := checkpoint.WriteFile(filepath.Join(dir, nameFile), []byte(name+"\n")); err != nil {
		return fmt.Errorf("name of the node in %s: %w", dir, err)
	}
	return nil
}

func storedName(dir string) (string, error) {
	b, err := os.ReadFile(filepath.Join(dir, nameFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("name of the node in %s: %w", dir, err)
	}
	return strings.TrimSpace(string(b)), nil
}
