package credentials

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	"tributary/internal/base/shell"
)

// WarnBefore is how long before a file expires processes start to warn.
const WarnBefore = 30 * 24 * time.Hour

// The errors that [File.Check] wraps.
var (
	ErrExpired     = errors.New("expired")
	ErrNotYetValid = errors.New("not valid yet")
)

// FormatTime formats a time for messages about validity.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

// Check returns an error if the file cannot be used at the time now. It accepts every file of another issuer.
func (f *File) Check(now time.Time) error {
	switch {
	case f.Authority == nil:
		return nil
	case now.Before(f.Authority.NotBefore):
		return fmt.Errorf("the certificate in %s is %w: it starts at %s, and this machine's clock shows %s; set the clock",
			f.Path, ErrNotYetValid, FormatTime(f.Authority.NotBefore), FormatTime(now))
	case !f.Expires.IsZero() && now.After(f.Expires):
		return fmt.Errorf("the credentials in %s %w at %s, and this machine's clock shows %s; %s",
			f.Path, ErrExpired, FormatTime(f.Expires), FormatTime(now), f.renewal())
	}
	return nil
}

func (f *File) renewal() string {
	if f.Role == "" {
		return "ask their issuer for a new file"
	}
	return "an administrator replaces them with: tributary keys DIR --add " + f.Name + " --renew"
}

// Warnings returns one line for each problem that does not prevent the use of the file at the time now: it expires
// soon, or every user of the machine can read it. The line about expiry changes once a day.
func (f *File) Warnings(now time.Time) []string {
	var lines []string
	if left := f.Expires.Sub(now); !f.Expires.IsZero() && left > 0 && left <= WarnBefore {
		lines = append(lines, fmt.Sprintf("the credentials in %s expire at %s (days left: %d); %s",
			f.Path, FormatTime(f.Expires), left/(24*time.Hour), f.renewal()))
	}
	if line := ModeWarning(f.Path); line != "" {
		lines = append(lines, line)
	}
	return lines
}

// ModeWarning returns a warning if every user of the machine can read the secret file at path, and "" otherwise.
func ModeWarning(path string) string {
	info, err := os.Stat(path)
	if err != nil || runtime.GOOS == "windows" || !info.Mode().IsRegular() || info.Mode().Perm()&0o004 == 0 {
		return ""
	}
	return fmt.Sprintf("every user of this machine can read the key in %s; run: chmod 600 %s", path, shell.Quote(path))
}
