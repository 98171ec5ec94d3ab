package table

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"tributary/internal/core/snapshot"
)

// savedBucket returns a bucket at version 3 and its sections, with two undo records.
func savedBucket(t testing.TB, dim, rows int) (*Bucket, []snapshot.Section) {
	b := NewBucket(newTable(t, "adagrad", dim, 2), testSeed, 4)
	ids := make([]int64, rows)
	for step := range 3 {
		for i := range ids {
			ids[i] = int64(i*(step+1) - 2)
		}
		push(b, ids, slices.Repeat([]float32{1}, rows*dim), &Scratch{})
	}
	return b, b.AppendSections(nil, testChunk, 2)
}

func TestSectionsAreBounded(t *testing.T) {
	b, sections := savedBucket(t, 1000, 100)
	total := 0
	for _, s := range sections {
		if total += len(s.Raw); len(s.Raw) > pieceHeaderSize+pieceBytes || s.Range != testChunk {
			t.Errorf("section %s has %d bytes and the range %v", s.Name, len(s.Raw), s.Range)
		}
	}
	if estimate := int(b.SaveBytes(2)); len(sections) < 6 || estimate > total || estimate < total-len(sections)*pieceHeaderSize {
		t.Errorf("%d sections have %d bytes, and SaveBytes is %d", len(sections), total, estimate)
	}
}

func TestRestoreRefusesIncompleteCheckpoints(t *testing.T) {
	b, sections := savedBucket(t, 1000, 100)
	refused := func(what string, v uint64, sections []snapshot.Section) {
		t.Helper()
		if err := restore(b, v, sections); !errors.Is(err, ErrSection) || b.Rows() != 0 || b.Version() != 0 {
			t.Errorf("%s: got %d rows at version %d, and the error %v", what, b.Rows(), b.Version(), err)
		}
	}
	for i, s := range sections {
		refused("without "+s.Name, 3, slices.Delete(slices.Clone(sections), i, i+1))
		changed := slices.Clone(sections)
		changed[i].Raw = s.Raw[:len(s.Raw)-1]
		refused("truncated "+s.Name, 3, changed)
		if at, _ := PlaceOf(s.Name); at.Index > 0 {
			changed[i].Raw = sections[i-1].Raw
			refused("repeated rows in "+s.Name, 3, changed)
		}
	}
	refused("no sections", 3, nil)
	refused("another version", 4, sections)
	_, shorter := savedBucket(t, 999, 100)
	refused("another dim", 3, shorter)
	if err := restore(b, 0, nil); err != nil {
		t.Errorf("the initial checkpoint needs no section: %v", err)
	}
}

// FuzzRestore checks that a bucket which accepts a checkpoint can be read, updated and saved.
func FuzzRestore(f *testing.F) {
	saved, sections := savedBucket(f, 2, 4)
	f.Add(sections[0].Raw, sections[1].Raw, sections[2].Raw)
	f.Add(sections[1].Raw, sections[0].Raw[:pieceHeaderSize], []byte{})
	f.Fuzz(func(t *testing.T, rows, newer, older []byte) {
		b := NewBucket(saved.table, testSeed, 4)
		err := restore(b, 3, []snapshot.Section{{Name: "table/user/0/0", Raw: rows}, {Name: "table/user/1/0", Raw: newer}, {Name: "table/user/2/0", Raw: older}})
		if err != nil {
			if !errors.Is(err, ErrSection) {
				t.Fatal(err)
			}
			return
		}
		ids := b.IDs()
		if int64(len(ids)) != b.Rows() {
			t.Fatalf("%d ids and %d rows", len(ids), b.Rows())
		}
		b.Read(b.Oldest(), ids, make([]float32, 2*len(ids)), false, nil)
		push(b, ids, make([]float32, 2*len(ids)), &Scratch{})
		again := b.AppendSections(nil, testChunk, 2)
		if err := restore(b, 4, again); err != nil || !reflect.DeepEqual(again, b.AppendSections(nil, testChunk, 2)) {
			t.Fatalf("the bucket's own checkpoint does not restore it: %v", err)
		}
	})
}

// Rows from before ExpireFrom count as pushed then.
func TestExpireFrom(t *testing.T) {
	x := Table{Expire: 5, ExpireFrom: 70}
	if x.expired(1, 74) || !x.expired(1, 75) || x.expired(72, 76) || !x.expired(72, 77) {
		t.Error("a row does not expire 5 versions after its last push or version 70")
	}
}
