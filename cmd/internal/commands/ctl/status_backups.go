package ctl

import (
	"fmt"
	"io"
	"strings"

	"tributary/internal/core/watch"
)

// printBackups writes the status rows about shard replication: backup replicas, failovers and discarded messages.
func printBackups(w io.Writer, s *watch.Status, words statusWords) {
	if s.Replicas > 1 && !s.Ended() && s.Timeline > 0 {
		var places []string
		for _, n := range s.Nodes {
			if len(n.Backups) > 0 {
				places = append(places, fmt.Sprintf("[%s] on %s", rankRuns(n.Backups), n.Name))
			}
		}
		if s.WithoutBackup != nil {
			places = append(places, fmt.Sprintf("none for [%s]", rankRuns(s.WithoutBackup)))
		}
		fmt.Fprintf(w, "backups\t%s\n", strings.Join(places, ", "))
	}
	if f := s.LastFailover; f != nil {
		fmt.Fprintf(w, "failovers\t%d; the last was at %s %d and took %.1f s: %s\n", s.Failovers, words.step, f.Step, f.Seconds, f.Text)
	}
	if s.Handovers > 0 {
		fmt.Fprintf(w, "handovers\t%d\n", s.Handovers)
	}
	if s.StreamRefused+s.StreamDamaged > 0 {
		fmt.Fprintf(w, "replication\tmessages refused for their sender or term: %d; damaged and sent again: %d\n", s.StreamRefused, s.StreamDamaged)
	}
}
