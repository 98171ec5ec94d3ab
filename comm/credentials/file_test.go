package credentials_test

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"tributary/comm/credentials"
	"tributary/comm/keys"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// issue returns the file of a new cluster's server, and its text.
func issue(t testing.TB) (*credentials.File, string) {
	folder := must(keys.Create(t.TempDir(), keys.Options{Addresses: []string{"localhost:4222", "127.0.0.1:4223"}}))
	defer folder.Close()
	path := folder.Path(keys.Server)
	return must(credentials.Read(path)), string(must(os.ReadFile(path)))
}

func TestFileSurvivesMail(t *testing.T) {
	_, text := issue(t)
	wrap := func(width int, end string) string {
		return regexp.MustCompile(fmt.Sprintf(`.{%d}`, width)).ReplaceAllString(text, "${0}"+end)
	}
	for name, changed := range map[string]string{
		"Windows":              "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"),
		"wrapped":              wrap(72, "\n"),
		"wrapped and indented": wrap(20, " \r\n\t"),
		"one line":             strings.ReplaceAll(text, "\n", " "),
		"in a letter":          "Hello,\n\n" + text + "\n-- \nRegards",
	} {
		if f, err := credentials.Parse([]byte(changed)); err != nil || string(f.Format()) != text {
			t.Errorf("%s: %v, %v", name, f, err)
		}
	}
}

func TestMissingPartIsNamed(t *testing.T) {
	f, text := issue(t)
	other, _ := issue(t)
	cases := map[string]string{
		"no NATS credentials":            "a token",
		"come from different files":      strings.Replace(text, f.Seed, other.Seed, 1),
		"JWT) is damaged":                strings.Replace(text, f.JWT, f.JWT[:100]+f.JWT[101:], 1),
		"SEED) is damaged":               strings.Replace(text, f.Seed, f.Seed[1:], 1),
		"CERTIFICATE) is missing or cut": text[:len(text)-100],
	}
	for _, label := range []string{"NATS USER JWT", "USER NKEY SEED", "TRIBUTARY BROKERS", "TRIBUTARY GOSSIP KEY", "CERTIFICATE"} {
		cases["(BEGIN "+label+") is missing"] = regexp.MustCompile(`(?s)-+BEGIN `+label+`.*END `+label+`-+`).ReplaceAllString(text, "")
	}
	for want, broken := range cases {
		if _, err := credentials.Parse([]byte(broken)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if shown := fmt.Sprintf("%v %+v %#v", f, *f, f); strings.Contains(shown, f.Seed) || strings.Contains(shown, f.GossipKey) {
		t.Error("printing a file shows its secrets")
	}
}

// A file from nsc keeps working as before: it has no role, fixes no name and brings no TLS settings.
func TestFileOfAnotherIssuer(t *testing.T) {
	user := must(nkeys.CreateUser())
	claims := jwt.NewUserClaims(must(user.PublicKey()))
	claims.Name, claims.Tags = "site", jwt.TagList{"job:a"}
	text := string(must(jwt.FormatUserConfig(must(claims.Encode(must(nkeys.CreateAccount()))), must(user.Seed()))))
	for _, text := range []string{text, strings.ReplaceAll(text, " USER ", " OTHER ")} {
		f := must(credentials.Parse([]byte(text)))
		if f.Seed != string(must(user.Seed())) || f.Role != "" || f.WorkerName() != "" || f.Jobs != nil || f.TLS("") != nil || f.Check(time.Now()) != nil {
			t.Errorf("%v has the role %q", f, f.Role)
		}
	}
}

func TestDates(t *testing.T) {
	f, _ := issue(t)
	for _, c := range []struct {
		limit time.Time
		off   time.Duration
		want  error
	}{{f.Authority.NotBefore, -time.Hour, credentials.ErrNotYetValid}, {f.Expires, time.Hour, credentials.ErrExpired}} {
		now := c.limit.Add(c.off)
		err := f.Check(now)
		if !errors.Is(err, c.want) || !strings.Contains(err.Error(), credentials.FormatTime(now)) || !strings.Contains(err.Error(), credentials.FormatTime(c.limit)) {
			t.Errorf("got %v, want %v with both times", err, c.want)
		}
	}
	for days, want := range map[int]int{-31: 0, -29: 1} {
		if now := f.Expires.AddDate(0, 0, days); f.Check(now) != nil || len(f.Warnings(now)) != want {
			t.Errorf("%d days from the expiry: %v, %q", days, f.Check(now), f.Warnings(now))
		}
	}
}

func FuzzParse(f *testing.F) {
	_, text := issue(f)
	f.Add([]byte(text))
	f.Fuzz(func(t *testing.T, text []byte) {
		file, err := credentials.Parse(text)
		if err != nil {
			return
		}
		if again, err := credentials.Parse(file.Format()); err != nil || again.JWT != file.JWT || again.Seed != file.Seed {
			t.Errorf("the formatted file is read as %v, %v", again, err)
		}
	})
}
