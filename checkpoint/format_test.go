package checkpoint

import (
	"bytes"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"tributary/internal/core/ledger"
	"tributary/internal/core/snapshot"
	"tributary/internal/test/tier"
	"tributary/layout"
)

const aJob = `{"name":"job","numerics":3,"spec":{"match":"<a&b>"}}`

// many returns sections that take several transactions and pages of each kind.
func many(floats, small int) []snapshot.Section {
	ss := sample()
	for i := range small {
		ss = append(ss, snapshot.Section{Name: "slot/m", Range: layout.Range{Lo: 100 * i, Hi: 100*i + 100}, F32: make([]float32, 100)})
	}
	for i := range 3 {
		x := make([]float32, floats)
		for j := range x {
			x[j] = float32(i + j)
		}
		ss = append(ss, snapshot.Section{Name: "params", Range: layout.Range{Lo: i * floats, Hi: (i + 1) * floats}, F32: x})
	}
	return ss
}

// serving is d once the shard has served its job from there.
func serving(t testing.TB, d Dir, shard int) Dir {
	t.Helper()
	if err := d.Mark(shard); err != nil {
		t.Fatal(err)
	}
	return d
}

// saved writes sections as the checkpoint 1.20 of shard 2 and returns the file's name.
func saved(t testing.TB, ss []snapshot.Section) (Dir, ledger.CheckpointID, string) {
	t.Helper()
	d, id := serving(t, Dir{Path: filepath.Join(t.TempDir(), "job"), Job: []byte(aJob)}, 2), ledger.CheckpointID{Timeline: 1, Step: 20}
	if err := d.Save(2, id, ss); err != nil {
		t.Fatal(err)
	}
	return d, id, d.file(2, id)
}

func TestSizes(t *testing.T) {
	for name, ss := range map[string][]snapshot.Section{
		"nothing": nil, "little": sample(), "many": many(1000, 300), "several transactions": many(txBytes/4/2, 10),
		"one above a transaction": {{Name: "rank/0", Raw: make([]byte, txBytes+1)}},
	} {
		d, id, file := saved(t, ss)
		got, err := d.Load(2, id)
		if err != nil || len(got) != len(ss) || len(ss) > 0 && !reflect.DeepEqual(got, ss) {
			t.Errorf("%s: Load gives %d sections, %v; want the %d saved", name, len(got), err, len(ss))
		}
		info, err := os.Stat(file)
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s: %d bytes for %d", name, info.Size(), len(Encode(ss)))
	}
}

// Whatever byte is damaged, the error names what it belongs to, and the process
// lives.
func TestDamagedFile(t *testing.T) {
	d, id, file := saved(t, many(300, 6))
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	named := map[string]int{}
	check := func(what string, i int) {
		t.Helper()
		_, err := d.Load(2, id)
		if !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), file) {
			t.Fatalf("%s %d: Load = %v", what, i, err)
		}
		_, text, _ := strings.Cut(err.Error(), ErrCorrupt.Error()+": ")
		named[text]++
	}
	put := func(i int, b ...byte) {
		if _, err := f.WriteAt(b, int64(i)); err != nil {
			t.Fatal(err)
		}
	}
	skip := sampled(whole)
	for i, b := range whole {
		if skip[i] {
			continue
		}
		put(i, b^1<<(i%8))
		check("flipped byte", i)
		put(i, b)
	}
	put(len(whole), 0)
	check("a byte more than", len(whole))
	for n := len(whole) - 1; n >= 0; n -= 512 {
		if err := f.Truncate(int64(n)); err != nil {
			t.Fatal(err)
		}
		check("cut short at", n)
	}
	for text, n := range named {
		t.Logf("%6d times: %s", n, text)
	}
}

// sampled says which bytes of a file to leave out: most numbers of sections, and
// most zeros. With TRIBUTARY_LONG only the numbers.
func sampled(b []byte) []bool {
	skip := make([]bool, len(b))
	for i := range b {
		skip[i] = b[i] == 0 && i%31 != 0 && !tier.IsLong()
	}
	for at := 0; ; {
		i := bytes.Index(b[at:], []byte(mark))
		if i < 0 {
			return skip
		}
		at += i + len(mark)
		if s, rest, err := decodeSection(b[at:]); err == nil && s.Name != manifestName {
			end := len(b) - len(rest) - 4
			for j := end - payloadLen(&s); j < end; j++ {
				skip[j] = j%61 != 0
			}
		}
	}
}

func TestForeignFile(t *testing.T) {
	d, id, file := saved(t, sample())
	other := ledger.CheckpointID{Timeline: 1, Step: 30}
	if err := os.Rename(file, d.file(2, other)); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Load(2, other); err == nil || errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "the checkpoint 1.20 of shard 2 under another name") {
		t.Errorf("a renamed file: %v", err)
	}
	if err := os.Rename(d.file(2, other), file); err != nil {
		t.Fatal(err)
	}
	d.Job = []byte(" " + aJob)
	if _, err := d.Load(2, id); err != nil {
		t.Errorf("the same record with a space: %v", err)
	}
	d.Job = []byte(strings.Replace(aJob, "3", "4", 1))
	if _, err := d.Load(2, id); err == nil || errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "belongs to another job") {
		t.Errorf("another job's file: %v", err)
	}
}

// A file of a newer format is not damaged.
func TestNewerFormat(t *testing.T) {
	d, id, file := saved(t, sample())
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	b = b[:len(b)-4]
	b[len(b)-1] = 3
	if err := os.WriteFile(file, le.AppendUint32(b, crc32.Checksum(b, castagnoli)), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Load(2, id); !errors.Is(err, ErrNewer) || errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "its format is 3, this program reads up to 2") {
		t.Errorf("Load = %v", err)
	}
}

// A sealed file may lack what it must have, by a fault of ours.
func TestSealedNonsense(t *testing.T) {
	value := func(s snapshot.Section) []byte { return appendSection([]byte(mark), &s) }
	manifest := func(js string) []byte { return value(snapshot.Section{Name: manifestName, Raw: []byte(js)}) }
	x := value(sample()[0])
	for name, c := range map[string]struct {
		values [][]byte
		want   string
	}{
		"nothing":               {nil, "no manifest"},
		"no manifest":           {[][]byte{x}, "no manifest"},
		"no mark":               {[][]byte{x[len(mark):], manifest(`{"format":1}`)}, "without its mark"},
		"a damaged section":     {[][]byte{append(bytes.Clone(x[:len(x)-1]), 1), manifest(`{"format":1}`)}, `checksum of "params" is wrong`},
		"more than a section":   {[][]byte{append(bytes.Clone(x), 1), manifest(`{"format":1}`)}, "comes after 0 others"},
		"a section too many":    {[][]byte{x, manifest(`{"format":1}`)}, "other sections than in the manifest"},
		"a section too few":     {[][]byte{manifest(`{"format":1,"sections":[{"name":"params"}]}`)}, "other sections than in the manifest"},
		"no JSON":               {[][]byte{manifest(`{`)}, "manifest: "},
		"a value of wrong type": {[][]byte{manifest(`{"format":1,"step":"ten"}`)}, "manifest: "},
	} {
		file := filepath.Join(t.TempDir(), "gen-1-20.shard-2.db")
		db, err := bbolt.Open(file, 0o600, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := db.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucket(key(0))
			for i, v := range c.values {
				err = errors.Join(err, b.Put(key(i), v))
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
		if err := db.Close(); err != nil {
			t.Fatal(err)
		}
		f, err := os.OpenFile(file, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(seal(f, nil), f.Close()); err != nil {
			t.Fatal(err)
		}
		if _, _, err := readCheckpoint(file); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

// bbolt itself finds nothing wrong with the files, seal and all.
func TestIsBolt(t *testing.T) {
	_, _, file := saved(t, many(5000, 300))
	db, err := bbolt.Open(file, 0, &bbolt.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.View(func(tx *bbolt.Tx) error {
		for err := range tx.Check() {
			t.Error(err)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}

// Whatever lies under a cut's name, unsealed: an error that says something.
func FuzzCut(f *testing.F) {
	_, _, file := saved(f, sample())
	whole, err := os.ReadFile(file)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(whole[:len(whole)-sealLen])
	f.Add(whole[:len(whole)/2])
	f.Add([]byte(mark))
	f.Fuzz(func(t *testing.T, b []byte) {
		if text, err := damage(io.NewSectionReader(bytes.NewReader(b), 0, int64(len(b)))); text == "" || err != nil {
			t.Error("nothing is said of a damaged file")
		}
		if err := os.WriteFile(file, b, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, _, err := readCheckpoint(file); !errors.Is(err, ErrCorrupt) && !bytes.Equal(b, whole) {
			t.Errorf("readCut: %v", err)
		}
	})
}

func FuzzManifest(f *testing.F) {
	f.Add([]byte(`{"format":1,"timeline":1,"step":20,"shard":2,"job":{},"sections":[{"name":"params","hi":3,"bytes":40,"crc":7}]}`))
	f.Add([]byte(`{"format":6}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := decodeManifest(b)
		if err == nil && (m.Format < format || m.Format > manifestFormat) {
			t.Errorf("%+v, %v", m, err)
		}
	})
}

// readCheckpoint reads and verifies a whole checkpoint file.
func readCheckpoint(name string) (m *Manifest, all []snapshot.Section, err error) {
	err = open(name, nil, func(c *contents) error {
		m = c.Manifest
		return c.each(nil, func(s snapshot.Section) error { all = append(all, s); return nil })
	})
	return m, all, err
}
