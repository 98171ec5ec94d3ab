package authority

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// Values holds the initial parameters that the first releases kept in the broker, named by their digest. Nothing writes
// them: servers move them to their disks. [JetStream] implements it.
type Values interface {
	// OpenValues opens the blob with the given name for reading, or fails with ErrNotFound.
	OpenValues(ctx context.Context, name string) (io.ReadCloser, error)
	// ListValues returns the name and storage time of every blob.
	ListValues(ctx context.Context) ([]Stored, error)
	// DeleteValues deletes the blob with the given name, if it exists.
	DeleteValues(ctx context.Context, name string) error
}

// Stored is the name of a blob in [Values] and the time at which it was stored.
type Stored struct {
	Name   string
	Stored time.Time
}

var _ Values = (*JetStream)(nil)

// valuesTimeout limits the reading of a blob. It replaces the object store's default of five seconds, which
// is too short for large blobs.
const valuesTimeout = 24 * time.Hour

// OpenValues returns a reader of the initial parameters stored under name, or [ErrNotFound]. The caller must close the
// reader.
func (j *JetStream) OpenValues(ctx context.Context, name string) (io.ReadCloser, error) {
	s, err := j.js.ObjectStore(ctx, j.o.Bucket+"-values")
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		return nil, fmt.Errorf("%w: initial parameters %s", ErrNotFound, name)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: store of initial parameters: %w", ErrUnavailable, err)
	}
	ctx, cancel := context.WithTimeout(ctx, valuesTimeout)
	r, err := s.Get(ctx, name)
	if err == nil {
		return &objectReader{r, cancel}, nil
	}
	cancel()
	if errors.Is(err, jetstream.ErrObjectNotFound) {
		return nil, fmt.Errorf("%w: initial parameters %s", ErrNotFound, name)
	}
	return nil, fmt.Errorf("%w: initial parameters: %w", ErrUnavailable, err)
}

// objectReader reads a blob. Closing it also cancels the background download.
type objectReader struct {
	io.ReadCloser
	end func()
}

func (r *objectReader) Close() error {
	r.end()
	return r.ReadCloser.Close()
}

// ListValues returns the name and storage time of every stored set of initial parameters.
func (j *JetStream) ListValues(ctx context.Context) (all []Stored, err error) {
	s, err := j.js.ObjectStore(ctx, j.o.Bucket+"-values")
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		return nil, nil
	}
	var infos []*jetstream.ObjectInfo
	if err == nil {
		infos, err = s.List(ctx)
	}
	if err != nil && !errors.Is(err, jetstream.ErrNoObjectsFound) {
		return nil, fmt.Errorf("%w: initial parameters: %w", ErrUnavailable, err)
	}
	for _, x := range infos {
		all = append(all, Stored{x.Name, x.ModTime})
	}
	return all, nil
}

// DeleteValues deletes the initial parameters stored under name. A missing name is not an error.
func (j *JetStream) DeleteValues(ctx context.Context, name string) error {
	s, err := j.js.ObjectStore(ctx, j.o.Bucket+"-values")
	if err == nil {
		err = s.Delete(ctx, name)
	}
	if err != nil && !errors.Is(err, jetstream.ErrObjectNotFound) && !errors.Is(err, jetstream.ErrBucketNotFound) {
		return fmt.Errorf("%w: delete initial parameters: %w", ErrUnavailable, err)
	}
	return nil
}
