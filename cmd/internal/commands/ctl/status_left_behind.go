package ctl

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/measure"
)

// LeftBehind describes the folders left-behind of a job, which only users clear.
type LeftBehind struct {
	Bytes           int64    `json:"bytes"`
	CheckpointBytes int64    `json:"checkpoint_bytes"` // of the job's other checkpoints, with their copies
	Folders         []string `json:"folders"`          // those with files; a live server's is written as SERVER:PATH
}

// largeLeftBehind adds up the servers' folders of a job. It returns nil unless left-behind takes more than the checkpoints.
func largeLeftBehind(folders []checkpoint.Usage) *LeftBehind {
	var l LeftBehind
	for _, u := range folders {
		l.Bytes += u.LeftBehind
		l.CheckpointBytes += u.Checkpoints
		if u.LeftBehind > 0 {
			l.Folders = append(l.Folders, u.LeftBehindPath)
		}
	}
	if l.Bytes <= l.CheckpointBytes {
		return nil
	}
	return &l
}

// usagePatience is how long the status waits for a server to measure its folder.
const usagePatience = time.Second

// askUsage returns the disk usage of a job on each server. It is zero for one that is silent.
func askUsage(ctx context.Context, ask admin.Requester, a authority.Authority, job string) []checkpoint.Usage {
	ctx, cancel := context.WithTimeout(ctx, usagePatience)
	defer cancel()
	servers, _ := admin.Nodes(ctx, a) // The status reports a store that does not answer.
	all := make([]checkpoint.Usage, len(servers))
	var asking sync.WaitGroup
	for i, name := range servers {
		asking.Go(func() {
			if ask(ctx, name, "disk-usage", []byte(job), &all[i]) == nil {
				all[i].LeftBehindPath = name + ":" + all[i].LeftBehindPath
			}
		})
	}
	asking.Wait()
	return all
}

// print writes the rows of the status, unless l is nil.
func (l *LeftBehind) print(w io.Writer) {
	if l == nil {
		return
	}
	fmt.Fprintf(w, "left-behind\t%s of abandoned checkpoints and earlier submissions, more than the job's checkpoints (%s), in:\n",
		measure.FormatBytes(l.Bytes), measure.FormatBytes(l.CheckpointBytes))
	for _, folder := range l.Folders {
		fmt.Fprintf(w, "\t%s\n", folder)
	}
	fmt.Fprintln(w, "\tYou may delete these folders, also while the job runs, unless you will return to an abandoned step with "+
		"tributary resume --from, or the job is still returning to one.")
}
