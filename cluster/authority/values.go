package authority

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"tributary/internal/quota"
)

// Values stores immutable blobs that are too large for a key. Earlier releases kept a job's initial parameters here,
// named by their digest; the current release keeps them on the servers' disks. [Memory] and [JetStream] both implement
// it.
type Values interface {
	// PutValues stores the contents of r under name. It does nothing if the name exists already.
	PutValues(ctx context.Context, name string, r io.Reader) error
	// OpenValues opens the blob with the given name for reading, or fails with ErrNotFound.
	OpenValues(ctx context.Context, name string) (io.ReadCloser, error)
}

// StoredValues is a [Values] whose blobs can also be listed and deleted.
type StoredValues interface {
	Values
	// ListValues returns the name and storage time of every blob.
	ListValues(ctx context.Context) ([]Stored, error)
	// DeleteValues deletes the blob with the given name, if it exists.
	DeleteValues(ctx context.Context, name string) error
}

// Stored is the name of a blob in [StoredValues] and the time at which it was stored.
type Stored struct {
	Name   string
	Stored time.Time
}

var (
	_ StoredValues = (*JetStream)(nil)
	_ StoredValues = (*Memory)(nil)
)

// valuesTimeout limits the reading or writing of a blob. It replaces the object store's default of five seconds, which
// is too short for large blobs.
const valuesTimeout = 24 * time.Hour

// objects returns the NATS object store that holds the blobs, creating it if necessary.
func (j *JetStream) objects(ctx context.Context) (jetstream.ObjectStore, error) {
	cfg := jetstream.ObjectStoreConfig{Bucket: j.o.Bucket + "-values",
		Description: "initial parameters of jobs, by their SHA-256", Storage: jetstream.FileStorage, Replicas: j.replicas()}
	s, err := j.js.ObjectStore(ctx, cfg.Bucket)
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		err = quota.Create(ctx, j.js, cfg.Replicas, func(size int64) (err error) {
			cfg.MaxBytes = size
			s, err = j.js.CreateOrUpdateObjectStore(ctx, cfg)
			return err
		})
	}
	if err != nil {
		return nil, fmt.Errorf("%w: store of initial parameters: %w", ErrUnavailable, err)
	}
	return s, nil
}

// PutValues stores the initial parameters read from r under name in the broker's object store. It does nothing if name
// exists already.
func (j *JetStream) PutValues(ctx context.Context, name string, r io.Reader) error {
	s, err := j.objects(ctx)
	if err != nil {
		return err
	}
	if _, err := s.GetInfo(ctx, name); err == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, valuesTimeout)
	defer cancel()
	if _, err = s.Put(ctx, jetstream.ObjectMeta{Name: name}, r); err != nil {
		return fmt.Errorf("%w: the broker does not store the initial parameters: %w", ErrUnavailable, err)
	}
	return nil
}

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

// PutValues stores the initial parameters read from r under name, in memory.
func (m *Memory) PutValues(_ context.Context, name string, r io.Reader) error {
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.values == nil {
		m.values = map[string]stored{}
	}
	m.values[name] = stored{b, time.Now()}
	return nil
}

// OpenValues returns a reader of the initial parameters stored under name, or [ErrNotFound].
func (m *Memory) OpenValues(_ context.Context, name string) (io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, ok := m.values[name]
	if !ok {
		return nil, fmt.Errorf("%w: initial parameters %s", ErrNotFound, name)
	}
	return io.NopCloser(bytes.NewReader(v.b)), nil
}

type stored struct {
	b  []byte
	at time.Time
}

// ListValues returns the name and storage time of every stored set of initial parameters.
func (m *Memory) ListValues(context.Context) (all []Stored, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, v := range m.values {
		all = append(all, Stored{name, v.at})
	}
	return all, nil
}

// DeleteValues deletes the initial parameters stored under name. A missing name is not an error.
func (m *Memory) DeleteValues(_ context.Context, name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.values, name)
	return nil
}
