package measure

import "github.com/dustin/go-humanize"

// FormatBytes returns a rounded amount of memory for messages, such as "1.5 GB".
func FormatBytes(n int64) string { return humanize.Bytes(uint64(max(n, 0))) }
