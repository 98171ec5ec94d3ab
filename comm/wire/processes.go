package wire

import (
	"fmt"
	"strconv"
	"strings"
)

// Process is one of the processes that share a worker. Servers see only the worker, so its heartbeats list them.
type Process struct {
	Index   int // on its machine
	Name    string
	Awaited bool // A step waits for it.
}

// maxProcesses limits the processes that a heartbeat lists.
const maxProcesses = 256

// FormatProcesses returns the value of the header field Processes.
func FormatProcesses(processes []Process) string {
	var words []string
	for _, p := range processes[:min(len(processes), maxProcesses)] {
		words = append(words, fmt.Sprintf("%d:%s:%d", p.Index, p.Name, bit(p.Awaited)))
	}
	return strings.Join(words, " ")
}

// ParseProcesses reads what [FormatProcesses] wrote. It skips malformed entries, and further parts of an entry.
func ParseProcesses(text string) (processes []Process) {
	for word := range strings.FieldsSeq(text) {
		parts := strings.SplitN(word, ":", 4)
		index, err := strconv.Atoi(parts[0])
		if err == nil && len(parts) >= 3 && CheckToken(parts[1]) == nil && len(processes) < maxProcesses {
			processes = append(processes, Process{index, parts[1], parts[2] == "1"})
		}
	}
	return processes
}
