package coord

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
	"tributary/internal/core/round"
	"tributary/internal/server/roster"
)

// timedJob plays two servers whose shards make one step per second, and take the checkpoints that are named.
type timedJob struct {
	*office
	beats     []roster.Beat
	step      uint64
	named     []uint64
	writeTime uint64 // in steps
	declines  int    // the number of further named steps that shard 1 declines
	declined  uint64
	noCopies  bool
}

func newTimedJob(t *testing.T, change func(*Config)) *timedJob {
	j := &timedJob{writeTime: 1}
	j.office = newOffice(t, func(c *Config) {
		c.Steps, c.Copies = 10000, true
		c.Clock = func() time.Time { return time.Unix(int64(j.step), 0) }
		change(c)
	})
	j.beats = []roster.Beat{{Server: ps1}, {Server: ps2}}
	j.tick(0)
	j.join("a", 1)
	j.join("b", 2)
	j.serve(time.Second, j.beats...)
	return j
}

// trainTo runs the job up to the given step, or until it begins to stop.
func (j *timedJob) trainTo(last uint64) {
	for j.step < last && !j.c.stop.underway() {
		j.step++
		j.tell(0, wire.Header{Kind: wire.Report, Lo: j.step, Hi: j.step})
		j.tell(1, wire.Header{Kind: wire.Report, Lo: j.step, Hi: j.step, Seq: j.declined})
		written := j.step - min(j.step, j.writeTime)
		named := len(j.named) > 0 && written == j.named[len(j.named)-1] && written != j.declined
		if every := j.c.cfg.CutEvery; named || every > 0 && written > 0 && written%every == 0 {
			j.save(written)
		}
		j.serve(time.Second, j.beats...)
		for _, h := range j.said(ToAll, wire.News) {
			j.hearNamed(h.Step)
		}
	}
}

func (j *timedJob) hearNamed(step uint64) {
	if step == 0 || len(j.named) > 0 && step == j.named[len(j.named)-1] {
		return
	}
	j.named = append(j.named, step)
	if j.declines > 0 {
		j.declines--
		j.declined = step
	}
}

func (j *timedJob) tell(shard int, h wire.Header) {
	h.Shard, h.Epoch, h.Timeline = uint32(shard), j.c.led.Epochs[shard], j.c.led.Timeline
	j.hear(h, nil)
}

func (j *timedJob) save(step uint64) {
	for k := range 2 {
		j.tell(k, wire.Header{Kind: wire.Saved, Step: step})
		j.beats[k].Files = files(step, 0, 1)
		if j.noCopies {
			j.beats[k].Files = files(step, k)
		}
	}
}

// recorded lists the steps of the recorded checkpoints with their marks, and ends with "move" if one has begun.
func (j *timedJob) recorded() string {
	var all []string
	for _, d := range j.decided {
		switch {
		case d.Single:
			all = append(all, fmt.Sprint(d.Step, " single"))
		case d.Extra:
			all = append(all, fmt.Sprint(d.Step, " extra"))
		case d.Kind == ledger.Checkpoint:
			all = append(all, fmt.Sprint(d.Step))
		}
	}
	if j.c.stop.currentKind() == stopToSave {
		all = append(all, "move")
	}
	return strings.Join(all, ", ")
}

func TestTimedCheckpoints(t *testing.T) {
	after := func(c *Config) { c.SaveAfter = 80 * time.Second }
	extra := func(c *Config) { c.ExtraAfter = 30 * time.Second }
	both := func(c *Config) { after(c); extra(c) }
	for _, c := range []struct {
		name          string
		config        func(*Config)
		prepare       func(*timedJob)
		want, noExtra string
	}{
		{"after", after, nil, "81", ""},
		{"after one miss", after, func(j *timedJob) { j.declines = 1 }, "84", ""},
		{"after two misses", after, func(j *timedJob) { j.declines = 2 }, "move", ""},
		{"asynchronous", func(c *Config) { after(c); c.Closing.Who = round.Each }, nil, "move", ""},
		{"extra ones do not postpone after", both, nil, "31 extra, 63 extra, 81, 113 extra", ""},
		{"a periodic one is near", func(c *Config) { extra(c); c.CutEvery = 31 }, nil, "31, 62, 93, 124", ""},
		{"slow disks", extra, func(j *timedJob) { j.writeTime = 4 }, "31 extra, 111 extra", ""},
		{"extra ones never move", extra, func(j *timedJob) { j.declines = 100 }, "", "too late"},
		{"extra ones are never single", both, func(j *timedJob) { j.noCopies = true }, "81 single", ""},
		{"a full disk", both, func(j *timedJob) { j.beats[1].Flags = roster.LowDisk }, "81", "disk of ps-2"},
		{"a new coordinator", both, func(j *timedJob) {
			j.trainTo(62)
			j.restart()
			j.join("a", 1)
			j.join("b", 2)
		}, "31 extra, 63 extra, 95 extra, 112", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			j := newTimedJob(t, c.config)
			if c.prepare != nil {
				c.prepare(j)
			}
			j.trainTo(130)
			if got := j.recorded(); got != c.want || j.c.led.Timeline != 1 {
				t.Errorf("got %q in timeline %d, want %q", got, j.c.led.Timeline, c.want)
			}
			s := j.c.Status(j.now)
			if !strings.Contains(s.NoExtra, c.noExtra) || c.noExtra == "" && s.NoExtra != "" {
				t.Errorf("the status says %q, want %q", s.NoExtra, c.noExtra)
			}
			if s.Checkpoint > 0 && s.CheckpointTime.Unix() <= int64(s.Checkpoint) {
				t.Errorf("the checkpoint at step %d has the time %d", s.Checkpoint, s.CheckpointTime.Unix())
			}
		})
	}
}
