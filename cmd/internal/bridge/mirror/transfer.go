package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/internal/base/atomicfile"
)

const (
	pieceBytes    = 512 << 10
	pieceTimeout  = 10 * time.Second
	transferTries = 3
)

var errGone = errors.New("no machine has these files any longer")

// request asks for the piece of a file that begins at At, or without File for the entry's list of files. An empty answer
// says that the entry is gone.
type request struct {
	Stamp int64  `json:"stamp"`
	File  string `json:"file,omitempty"`
	At    int64  `json:"at,omitempty"`
}

func (m *Mirror) serve(raw *nats.Msg) {
	var q request
	if json.Unmarshal(raw.Data, &q) == nil {
		_ = raw.Respond(m.answer(q)) // The other process asks again.
	}
}

func (m *Mirror) answer(q request) []byte {
	held, ok := m.disk.read(nameOf(q.Stamp, "json"))
	if !ok {
		return nil
	}
	if q.File == "" {
		text, _ := json.Marshal(held.Files) // Strings and integers always encode.
		return text
	}
	i := slices.IndexFunc(held.Files, func(f file) bool { return f.Name == q.File })
	if i < 0 || q.At < 0 || q.At >= held.Files[i].Size {
		return nil
	}
	source, err := os.Open(filepath.Join(m.disk.join(held.Path), q.File))
	if err != nil {
		return nil
	}
	defer source.Close()
	piece := make([]byte, min(pieceBytes, m.nc.MaxPayload()/2, held.Files[i].Size-q.At))
	if _, err := source.ReadAt(piece, q.At); err != nil {
		return nil
	}
	if info, err := source.Stat(); err != nil || !held.Files[i].matches(info) {
		return nil
	}
	return piece
}

func (m *Mirror) ask(ctx context.Context, holder string, q request) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, pieceTimeout)
	defer cancel()
	text, _ := json.Marshal(q) // Strings and integers always encode.
	answer, err := m.nc.RequestWithContext(ctx, m.subject+"."+holder, text)
	if err != nil {
		return nil, err
	}
	if len(answer.Data) == 0 {
		return nil, errGone
	}
	return answer.Data, nil
}

// copyHere gives this disk a copy of an entry, unless it has the entry.
func (m *Mirror) copyHere(ctx context.Context, e Entry) (err error) {
	m.copying.Lock()
	defer m.copying.Unlock()
	defer m.refresh()
	first := rand.IntN(1 << 20) // It spreads the load over the holders.
	for try := range transferTries {
		if _, ok := m.disk.read(nameOf(e.Stamp, "json")); ok {
			m.disk.prune(m.isLive)
			return nil
		}
		holders := m.view()[1:].holders(e)
		if len(holders) == 0 {
			return errGone
		}
		if err = m.copyFrom(ctx, holders[(first+try)%len(holders)].ID, e); err == nil {
			m.disk.prune(m.isLive)
			return nil
		}
	}
	return err
}

func (m *Mirror) copyFrom(ctx context.Context, holder string, e Entry) error {
	var files []file
	text, err := m.ask(ctx, holder, request{Stamp: e.Stamp})
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, &files); err != nil {
		return err
	}
	name := nameOf(e.Stamp, "copy")
	err = build(m.disk.join(m.id+".part"), m.disk.join(name), files, func(f file, to string) error {
		return atomicfile.Replace(to, 0o666, func(w *os.File) error {
			for at := int64(0); at < f.Size; {
				piece, err := m.ask(ctx, holder, request{e.Stamp, f.Name, at})
				if err != nil {
					return err
				}
				if _, err := w.Write(piece); err != nil {
					return err
				}
				at += int64(len(piece))
			}
			return nil
		})
	})
	if err != nil {
		return err
	}
	return m.disk.record(e, name)
}
