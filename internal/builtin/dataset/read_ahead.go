package dataset

import (
	"slices"
	"sync"
)

// A batch of rows ends at either of these sizes, so it stays in a processor's cache, and long rows take little memory.
const (
	batchCells = 8 << 10
	batchBytes = 256 << 10
	rowBatches = 3 // One is read, one is used, and one waits.
)

// rowsAhead reads the remaining rows of a pass on a goroutine of its own, while the caller converts earlier ones.
type rowsAhead struct {
	rowPlace           // of the last row
	numbers  []float64 // as in [rowReader]; it is the same slice for all rows

	full, empty chan *rowBatch
	quit        chan struct{}
	reader      sync.WaitGroup
	batch       *rowBatch
	at          int // the index in batch of the next row
}

// rowPlace is what a [rowReader] knows about a row besides its cells.
type rowPlace struct {
	line, part int
	repeats    int // of the header so far
	end        int // in the cells of the row's batch
}

type rowBatch struct {
	places  []rowPlace
	cells   []string
	numbers []float64
	err     error // follows the rows
}

// readAhead takes t over. The caller must call stop, and spell the stored dates whose text it needs.
func (t *rowReader) readAhead() *rowsAhead {
	t.storesDates = true
	a := &rowsAhead{numbers: slices.Clone(t.numbers), batch: &rowBatch{}, quit: make(chan struct{}),
		full: make(chan *rowBatch, rowBatches), empty: make(chan *rowBatch, rowBatches)}
	for range rowBatches - 1 {
		a.empty <- &rowBatch{}
	}
	a.reader.Go(func() {
		for err := error(nil); err == nil; {
			select {
			case b := <-a.empty:
				b.fill(t)
				err = b.err
				a.full <- b
			case <-a.quit:
				return
			}
		}
	})
	return a
}

func (b *rowBatch) fill(t *rowReader) {
	b.places, b.cells, b.numbers = b.places[:0], b.cells[:0], b.numbers[:0]
	for size := 0; len(b.cells) < batchCells && size < batchBytes; {
		var row []string
		if row, b.err = t.next(); b.err != nil {
			return
		}
		for _, cell := range row {
			size += len(cell)
		}
		b.cells, b.numbers = append(b.cells, row...), append(b.numbers, t.numbers...)
		place := rowPlace{line: t.line, part: t.part, end: len(b.cells)}
		if t.header != nil {
			place.repeats = t.header.repeats
		}
		b.places = append(b.places, place)
	}
}

// next is like [rowReader.next].
func (a *rowsAhead) next() ([]string, error) {
	for a.at == len(a.batch.places) {
		if a.batch.err != nil {
			return nil, a.batch.err
		}
		a.empty <- a.batch
		a.batch, a.at, a.end = <-a.full, 0, 0
	}
	start := a.end
	a.rowPlace = a.batch.places[a.at]
	copy(a.numbers, a.batch.numbers[a.at*len(a.numbers):])
	a.at++
	return a.batch.cells[start:a.end:a.end], nil
}

// spell is like [rowReader.spell].
func (a *rowsAhead) spell(row []string, i int) bool { return spell(row, a.numbers, i) }

// stop ends the goroutine. The caller may use the [rowReader] again afterwards, or once next has returned an error.
func (a *rowsAhead) stop() {
	close(a.quit)
	a.reader.Wait()
}
