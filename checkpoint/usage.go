package checkpoint

import (
	"io/fs"
	"os"
	"path/filepath"
)

// Usage says how many bytes the files in a job's folder take.
type Usage struct {
	Checkpoints    int64  `json:"checkpoints"`      // the checkpoints outside left-behind
	LeftBehind     int64  `json:"left_behind"`      // all files below left-behind
	LeftBehindPath string `json:"left_behind_path"` // the path of that folder
}

// Usage measures the folder. It leaves out what it cannot read, and what a running server removes meanwhile.
func (d Dir) Usage() Usage {
	u := Usage{LeftBehindPath: filepath.Join(d.Path, leftBehind)}
	entries, _ := os.ReadDir(d.Path)
	for _, e := range entries {
		if _, _, ok := parseName(filepath.Join(d.Path, e.Name())); ok {
			u.Checkpoints += sizeOf(e)
		}
	}
	_ = fs.WalkDir(os.DirFS(u.LeftBehindPath), ".", func(_ string, e fs.DirEntry, err error) error {
		if err == nil {
			u.LeftBehind += sizeOf(e)
		}
		return nil
	})
	return u
}

// sizeOf returns the size of a regular file, and otherwise 0.
func sizeOf(e fs.DirEntry) int64 {
	info, err := e.Info()
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	return info.Size()
}
