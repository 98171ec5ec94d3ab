package client

import "fmt"

// mostDropped is the number of a rank's contributions that `on_bad: null` drops in a row before the worker warns.
const mostDropped = 50

// dropCounts finds the ranks that add nothing to the job, because all their contributions are invalid.
type dropCounts struct {
	inARow map[int]int // by rank
	due    []int       // the ranks that have reached mostDropped, until the application is warned
}

// note counts a contribution that the application has not declared null itself.
func (d *dropCounts) note(rank int, dropped bool) {
	if !dropped {
		delete(d.inARow, rank)
		return
	}
	if d.inARow == nil {
		d.inARow = map[int]int{}
	}
	d.inARow[rank]++
	if d.inARow[rank] == mostDropped {
		d.due = append(d.due, rank)
	}
}

// take returns the ranks that have reached the limit since the last call.
func (d *dropCounts) take() []int {
	due := d.due
	d.due = nil
	return due
}

// warnOfDrops warns of the ranks that the job keeps dropping. from is the seat that has just pushed, or nil.
func (w *Worker) warnOfDrops(from *Seat) {
	for _, rank := range w.ses.validator.drops.take() {
		process := "worker " + w.opts.Worker
		if from != nil {
			process = fmt.Sprintf("process %d of %s", from.opts.Index, process)
		}
		text := fmt.Sprintf("the last %d gradients of rank %d in %s were not finite, so the job trains without that rank",
			mostDropped, rank, process)
		w.warn(text, "Check its device and data, or the learning rate if all ranks say so.")
	}
}
