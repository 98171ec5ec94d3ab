package machines

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"tributary/checkpoint"
	"tributary/cmd/internal/local/export"
	"tributary/cmd/internal/local/rundir"
	"tributary/internal/base/private"
	"tributary/internal/server/metrics"
	"tributary/job"
)

// A server reads only its own folder. The run's folder may have those of other places too: of a place that this machine
// had before, of an absent machine that shares the folder, or one that the user has copied in. The launcher links their
// checkpoint files into the server's folder. The server verifies them like its own, and removes the obsolete ones.

// unserved returns the other places in the folder whose files no server offers.
func (f Folder) unserved(v View) (others []Folder) {
	entries, _ := os.ReadDir(f.state("")) // The server reports a folder that cannot be read.
	for _, e := range entries {
		var number int
		if _, err := fmt.Sscanf(e.Name(), "ps-%d", &number); err != nil || number < 1 || number-1 == f.Place {
			continue
		}
		other := Folder{f.Dir, number - 1}
		if number > len(v) || !v[other.Place].isPresent() || !rundir.Locked(other.Launcher()) {
			others = append(others, other)
		}
	}
	return others
}

// Jobs returns the names of the jobs in the server's folder.
func (f Folder) Jobs() (names []string) {
	entries, _ := os.ReadDir(f.Server()) // The server reports a folder that cannot be read.
	for _, e := range entries {
		if e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names
}

// Job returns the server's folder of a job.
func (f Folder) Job(name string) string { return filepath.Join(f.Server(), name) }

// InheritJobs gives a server that has no folder yet the records and decisions of the run's jobs at unserved places.
func (f Folder) InheritJobs(v View) error {
	if rundir.Exists(f.Server()) {
		return nil
	}
	notes, err := f.Notes()
	for _, other := range f.unserved(v) {
		if notes[other.Place].Plan.Run != notes[f.Place].Plan.Run {
			continue
		}
		for _, name := range other.Jobs() {
			if from, to := other.Job(name), f.Job(name); submissionIn(from) > submissionIn(to) {
				err = errors.Join(err, private.MakeDir(to), copyFile(from, to, metrics.SnapshotFile),
					copyFile(from, to, metrics.DecisionsFile), copyFile(from, to, export.LabelFile))
			}
		}
	}
	return err
}

// OfferFiles gives the server, which may be running, the checkpoint files of its jobs at unserved places.
func (f Folder) OfferFiles(v View) (err error) {
	for _, other := range f.unserved(v) {
		for _, name := range f.Jobs() {
			if own := submissionIn(f.Job(name)); own != 0 && own == submissionIn(other.Job(name)) {
				err = errors.Join(err, linkCheckpoints(other.Job(name), f.Job(name)))
			}
		}
	}
	return err
}

// TakeUnpacked gives the server the checkpoint of a job that was unpacked into dir. It replaces the server's files of
// that checkpoint, which may be damaged.
func (f Folder) TakeUnpacked(name, dir string) error {
	files, err := checkpoint.Find(dir)
	for _, file := range files {
		err = errors.Join(err, linkFile(dir, f.Job(name), checkpoint.MarkerName(file.Shard)),
			os.Rename(file.Path, filepath.Join(f.Job(name), filepath.Base(file.Path))))
	}
	return err
}

// linkCheckpoints adds the checkpoint files that the job's folder to lacks, and the marks of their shards.
func linkCheckpoints(from, to string) error {
	offered, err := checkpoint.Dir{Path: from, Job: checkpoint.Dir{Path: from}.Marked(), SameJob: job.SameRecord}.Files()
	for _, file := range offered {
		name := filepath.Base(file.Path)
		if !file.Left && !rundir.Exists(filepath.Join(to, "left-behind", name)) {
			err = errors.Join(err, linkFile(from, to, checkpoint.MarkerName(file.Shard)), linkFile(from, to, name))
		}
	}
	return err
}

// linkFile makes a hard link of the named file, or a copy if the file system has no such links. It replaces nothing.
func linkFile(from, to, name string) error {
	target := filepath.Join(to, name)
	if rundir.Exists(target) || os.Link(filepath.Join(from, name), target) == nil {
		return nil
	}
	return copyFile(from, to, name)
}

// copyFile copies the named file, if it exists.
func copyFile(from, to, name string) error {
	in, err := os.Open(filepath.Join(from, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer in.Close() // only read
	return checkpoint.WriteFileFrom(filepath.Join(to, name), func(w io.Writer) error {
		_, err := io.Copy(w, in)
		return err
	})
}
