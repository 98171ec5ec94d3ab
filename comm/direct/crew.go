package direct

import (
	"cmp"
	"net"
)

// crew runs the transfers of one direction of a [stripedConn] at once. Its goroutines last as long as the connection,
// because new ones would have to grow their stacks for every piece.
type crew struct {
	closed    <-chan struct{} // ends the goroutines
	fail      func() error    // closes the connection
	size      int             // the goroutines that were started
	transfers chan func() error
	results   chan error
}

func newCrew(closed <-chan struct{}, fail func() error) *crew {
	return &crew{closed: closed, fail: fail, transfers: make(chan func() error), results: make(chan error, maxSockets)}
}

// run runs transfers on different sockets, and waits for all. One that fails closes the connection, and so ends the
// others.
func (c *crew) run(transfers []func() error) error {
	others := transfers[1:]
	for ; c.size < len(others); c.size++ {
		go c.work()
	}
	for _, transfer := range others {
		select {
		case c.transfers <- transfer:
		case <-c.closed:
			c.results <- net.ErrClosed
		}
	}
	err := c.try(transfers[0])
	for range others {
		err = cmp.Or(err, <-c.results)
	}
	return err
}

func (c *crew) work() {
	for {
		select {
		case transfer := <-c.transfers:
			c.results <- c.try(transfer)
		case <-c.closed:
			return
		}
	}
}

func (c *crew) try(transfer func() error) error {
	err := transfer()
	if err != nil {
		c.fail()
	}
	return err
}
