package mask

import (
	"bytes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
)

func seeded(seed string) io.Reader {
	sum := sha256.Sum256([]byte(seed))
	return bytes.NewReader(sum[:])
}

func must[T any](x T, err error) T {
	if err != nil {
		panic(err)
	}
	return x
}

// consortium returns n sites and a round of theirs, as testdata/vectors.js makes them.
func consortium(n int) (sites []*Site, r *Round) {
	var secrets, lines []string
	for i := range n {
		secret, public, _ := NewKey(seeded(fmt.Sprint("lasting s", i)))
		secrets, lines = append(secrets, secret), append(lines, fmt.Sprintf("s%d %s", i, public))
	}
	r = &Round{sha256.Sum256([]byte("job")), sha256.Sum256([]byte("params")), 2, 7, 1, map[string]string{}}
	for i, secret := range secrets {
		name := fmt.Sprint("s", i)
		sites = append(sites, must(NewSite(name, secret, must(ParseRoster(lines)), seeded("session "+name))))
		r.Sessions[name] = sites[i].SessionKey()
	}
	return sites, r
}

func TestVectors(t *testing.T) {
	type vector struct{ Salt, Start, SHA256 string }
	var want map[string]vector
	if err := json.Unmarshal(must(os.ReadFile("testdata/vectors.json")), &want); err != nil {
		t.Fatal(err)
	}
	sites, r := consortium(3)
	for _, s := range sites {
		words := make([]int64, 2501)
		for i := range words {
			words[i] = int64(i - 3)
		}
		b := must(must(s.Masks(r)).Append(nil, 5, words))
		got := vector{fmt.Sprintf("%x", s.salt(r)), fmt.Sprintf("%x", b[:16]), fmt.Sprintf("%x", sha256.Sum256(b))}
		if got != want[s.name] {
			t.Errorf("%s: got %+v, want %+v", s.name, got, want[s.name])
		}
	}
}

func TestMasksCancelOnlyInTheWholeSum(t *testing.T) {
	sites, r := consortium(12)
	sum := int64(0)
	for i, s := range sites {
		sum += int64(binary.LittleEndian.Uint64(must(must(s.Masks(r)).Append(nil, 0, []int64{-5}))))
		if plain, whole := sum == int64(-5*(i+1)), i+1 == len(sites); plain != whole {
			t.Errorf("%d sites add up to %d", i+1, sum)
		}
	}
}

func TestNoMaskIsUsedTwice(t *testing.T) {
	sites, r := consortium(3)
	m := must(sites[0].Masks(r))
	if _, err := sites[0].Masks(r); !errors.Is(err, ErrUsed) {
		t.Errorf("the same round again: %v", err)
	}
	if bytes.Equal(must(m.Append(nil, 0, []int64{0})), must(m.Append(nil, 1, []int64{0}))) {
		t.Error("two chunks share a mask")
	}
	if b, err := m.Append(nil, 1, []int64{1}); b != nil || !errors.Is(err, ErrUsed) {
		t.Errorf("the same chunk again: %x, %v", b, err)
	}
}

func TestKeyOfLowOrderIsRefused(t *testing.T) {
	sites, r := consortium(3)
	r.Sessions["s1"] = strings.Repeat("A", 43) + "="
	if _, err := sites[0].Masks(r); err == nil || !strings.Contains(err.Error(), "s1") {
		t.Errorf("got %v", err)
	}
}

func FuzzParseRoster(f *testing.F) {
	sites, _ := consortium(3)
	secret, _, _ := NewKey(seeded("secret"))
	f.Add("\ufeff# our sites\r\n" + strings.Join(sites[0].roster.Lines(), "\r\n"))
	f.Add("north " + secret)
	f.Fuzz(func(t *testing.T, text string) {
		r, err := ParseRoster(strings.Split(text, "\n"))
		if err != nil && strings.Contains(err.Error(), secretPrefix) {
			t.Errorf("the error quotes a secret: %v", err)
		}
		if err == nil && !slices.Equal(must(ParseRoster(r.Lines())), r) {
			t.Errorf("%v is not read back", r)
		}
	})
}

// BenchmarkMask reports the time per parameter and other site among ten sites, beside that of the cipher alone.
func BenchmarkMask(b *testing.B) {
	sites, r := consortium(10)
	m, words := must(sites[0].Masks(r)), make([]int64, 1<<18)
	payload := make([]byte, 8*len(words))
	b.Run("masks", func(b *testing.B) {
		for b.Loop() {
			must(m.Append(payload[:0], len(m.used), words))
		}
		b.ReportMetric(float64(b.Elapsed())/float64(b.N*len(words)*len(m.pairs)), "ns/parameter")
	})
	b.Run("cipher", func(b *testing.B) {
		stream := cipher.NewCTR(m.pairs[0].block, make([]byte, 16))
		for b.Loop() {
			stream.XORKeyStream(m.stream[:], zeros[:])
		}
		b.ReportMetric(float64(b.Elapsed())/float64(b.N*spanWords), "ns/parameter")
	})
}
