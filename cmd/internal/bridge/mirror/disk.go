package mirror

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"tributary/internal/base/atomicfile"
)

// keptSteps is the number of steps of which a disk keeps a name's entries. A job that rolls back may name the one before
// the newest.
const keptSteps = 2

// Entry names one state of a file or a folder.
type Entry struct {
	Name       string `json:"name"`
	Step       int64  `json:"step"`
	Stamp      int64  `json:"stamp"`                // identifies the entry; a later one has a higher stamp
	Everywhere bool   `json:"everywhere,omitempty"` // Every disk takes a copy.
}

func newestFirst(a, b Entry) int { return cmp.Compare(b.Stamp, a.Stamp) }

// file is one file of an entry. Its name is "." if the entry is that file.
type file struct {
	Name     string `json:"name"`
	Size     int64  `json:"size"`
	Modified int64  `json:"modified"`
}

// manifest says where a disk has an entry.
type manifest struct {
	Entry
	Path  string `json:"path"` // absolute, or the name of a copy in the disk's folder
	Files []file `json:"files"`
}

// disk is the folder with the manifests and the copies. Several processes may use it at the same time.
type disk string

func (d disk) join(path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(string(d), path)
}

func nameOf(stamp int64, ending string) string { return strconv.FormatInt(stamp, 10) + "." + ending }

// scan returns the name by which processes know that they share the folder, and the entries whose files are unchanged,
// newest first.
func (d disk) scan() (id string, held []manifest, err error) {
	listed, err := os.ReadDir(string(d))
	if err != nil {
		return "", nil, err
	}
	for _, f := range listed {
		if strings.HasPrefix(f.Name(), "disk-") {
			id = cmp.Or(id, f.Name()) // If two processes have each made one, the first in the list counts.
		} else if m, ok := d.read(f.Name()); ok {
			held = append(held, m)
		}
	}
	slices.SortFunc(held, func(a, b manifest) int { return newestFirst(a.Entry, b.Entry) })
	if id == "" {
		id = "disk-" + rand.Text()
		err = os.WriteFile(d.join(id), nil, 0o666)
	}
	return id, held, err
}

// read returns the manifest in a file of the folder, and reports whether the disk still has its entry.
func (d disk) read(name string) (m manifest, ok bool) {
	if !strings.HasSuffix(name, ".json") {
		return m, false
	}
	text, err := os.ReadFile(d.join(name))
	if err != nil || json.Unmarshal(text, &m) != nil {
		return m, false
	}
	return m, !slices.ContainsFunc(m.Files, func(f file) bool {
		info, err := os.Stat(filepath.Join(d.join(m.Path), f.Name))
		return err != nil || !f.matches(info)
	})
}

func (f file) matches(info fs.FileInfo) bool {
	return info.Size() == f.Size && info.ModTime().UnixNano() == f.Modified
}

// record notes that the files at a path are those of an entry.
func (d disk) record(e Entry, path string) error {
	m := manifest{Entry: e, Path: path}
	root, err := filepath.EvalSymlinks(d.join(path))
	if err != nil {
		return err
	}
	err = filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if info, statErr := os.Stat(path); err == nil && statErr == nil && info.Mode().IsRegular() {
			name, _ := filepath.Rel(root, path) // The walk stays below root.
			m.Files = append(m.Files, file{name, info.Size(), info.ModTime().UnixNano()})
		}
		return err
	})
	if err != nil {
		return err
	}
	text, _ := json.Marshal(m) // Strings and integers always encode.
	return atomicfile.Write(d.join(nameOf(e.Stamp, "json")), 0o666, text)
}

// prune removes the manifests and the copies of outdated entries, and the partial copies of processes that have ended.
func (d disk) prune(isLive func(process string) bool) {
	listed, _ := os.ReadDir(string(d)) // It precedes the scan, so that it has no manifest which that lacks.
	_, held, err := d.scan()
	if err != nil {
		return
	}
	needed, steps := map[string]bool{}, map[string][]int64{}
	for _, m := range held {
		if len(steps[m.Name]) < keptSteps && !slices.Contains(steps[m.Name], m.Step) {
			steps[m.Name] = append(steps[m.Name], m.Step)
			needed[nameOf(m.Stamp, "json")], needed[m.Path] = true, true
		}
	}
	for _, f := range listed {
		stem, ending, _ := strings.Cut(f.Name(), ".")
		hasManifest := slices.ContainsFunc(listed, func(x fs.DirEntry) bool { return x.Name() == stem+".json" })
		if (ending == "json" || ending == "copy" && hasManifest) && !needed[f.Name()] || ending == "part" && !isLive(stem) {
			_ = os.RemoveAll(d.join(f.Name())) // The next entry tries again.
		}
	}
}

// build makes a file or folder at a temporary path, and then gives it its name. write fills one of its files.
func build(temporary, path string, files []file, write func(f file, to string) error) error {
	defer os.RemoveAll(temporary)
	if err := os.RemoveAll(temporary); err != nil {
		return err
	}
	for _, f := range files {
		if !filepath.IsLocal(f.Name) {
			return errors.New("an entry has a file outside of its folder")
		}
		to := filepath.Join(temporary, f.Name)
		if err := os.MkdirAll(filepath.Dir(to), 0o777); err != nil {
			return err
		}
		if err := write(f, to); err != nil {
			return err
		}
	}
	if info, err := os.Lstat(path); err == nil && info.IsDir() { // A rename replaces only files.
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	return os.Rename(temporary, path)
}

// place puts the files of an entry at an absolute path, which then stands for the entry.
func (d disk) place(m manifest, path string) error {
	temporary := filepath.Join(filepath.Dir(path), ".tributary-restoring-"+filepath.Base(path))
	err := build(temporary, path, m.Files, func(f file, to string) error {
		from := filepath.Join(d.join(m.Path), f.Name)
		if !filepath.IsAbs(m.Path) && os.Link(from, to) == nil { // The script's own file may be overwritten in place.
			return nil
		}
		source, err := os.Open(from)
		if err != nil {
			return err
		}
		defer source.Close()
		return atomicfile.Replace(to, 0o666, func(w *os.File) error {
			_, err := io.Copy(w, source)
			return err
		})
	})
	if err != nil {
		return err
	}
	return d.record(m.Entry, path)
}
