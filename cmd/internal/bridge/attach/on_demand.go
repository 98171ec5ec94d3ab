package attach

import (
	"errors"
	"io"
	"os"
	"sync"
)

// OnDemand returns a reader of region 0 that has the parent fill the region before the first read. The parent must be
// waiting for a reply then.
func (m *Memory) OnDemand() io.ReaderAt { return onDemand{m.File, sync.OnceValue(m.askToFill)} }

type onDemand struct {
	file *os.File
	fill func() error
}

func (d onDemand) ReadAt(b []byte, at int64) (int, error) {
	if err := d.fill(); err != nil {
		return 0, memoryError(err)
	}
	return d.file.ReadAt(b, at)
}

// askToFill passes the parent a pipe, and waits for one byte. If the parent fails or dies, the pipe ends without it.
func (m *Memory) askToFill() error {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ours.Close()
	if err := errors.Join(m.conn.sendFile(header{Fill: true}, int(theirs.Fd())), theirs.Close()); err != nil {
		return err
	}
	if _, err := ours.Read(make([]byte, 1)); err != nil {
		return errors.New("the script has failed before it had written all values")
	}
	return nil
}
