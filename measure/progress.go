package measure

import (
	"fmt"
	"strings"
)

// FormatProgress formats the bytes done and the total of a long transfer, as in "120 of 1500 MB".
func FormatProgress(done, total int64) string {
	return fmt.Sprintf("%d of %d%s", done/1e6, total/1e6, progressUnit)
}

// progressUnit is part of the protocol, because a shard's report carries its progress only as text.
const progressUnit = " MB"

// WithProgress appends progress, which must end with a result of [FormatProgress], to the description of a wait.
func WithProgress(text, progress string) string { return text + " (" + progress + ")" }

// EndsWithProgress reports whether text is a result of [WithProgress].
func EndsWithProgress(text string) bool { return strings.HasSuffix(text, progressUnit+")") }
