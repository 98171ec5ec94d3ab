package jobflags

import (
	"fmt"
	"os"
	"sync"

	"tributary/job/jobfile"
)

// warned has the lines that [warnOfOutdated] has printed. Some commands load one job many times.
var warned sync.Map

// warnOfOutdated prints once which values of the named job are ignored because they select the rules of an earlier release.
func warnOfOutdated(name string, file []byte, assignments []string) {
	text := jobfile.Outdated(file, assignments...)
	if _, again := warned.LoadOrStore(name+text, true); text != "" && !again {
		fmt.Fprintf(os.Stderr, "warning: %s: %s\n", name, text)
	}
}
