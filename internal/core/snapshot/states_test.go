package snapshot

import "testing"

func FuzzStatePiece(f *testing.F) {
	for _, name := range []string{"rank/3/body/1048576/5000000", "rank+1/0/head/0/7", "client/2/head/0/-1", "rank/3", "table/head/body/0/1"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if p, ok := StatePieceOf(name); ok {
			if again, ok := StatePieceOf(p.Name()); !ok || again != p {
				t.Errorf("%q is %+v, and then %+v", name, p, again)
			}
		}
	})
}

// Users choose the names of tensors and tables, which may look like the name of a piece.
func TestOtherSectionsAreNoPieces(t *testing.T) {
	for _, name := range []string{"rank/3", "table/x/head/0/1", "tensor/a/body/0/1", "rank/3/tail/0/1", "rank/3/body/0/-1"} {
		if p, ok := StatePieceOf(name); ok {
			t.Errorf("%q is taken for %+v", name, p)
		}
	}
}
