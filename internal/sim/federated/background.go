package federated

// background runs tasks in order while the next round's clients train. It is used by one goroutine.
type background struct {
	last chan error // receives the result of all tasks so far; nil if there are none
}

// start runs task after the earlier ones, unless one of them fails.
func (b *background) start(task func() error) {
	earlier := *b
	done := make(chan error, 1)
	b.last = done
	go func() {
		err := earlier.wait()
		if err == nil {
			err = task()
		}
		done <- err
	}()
}

// wait waits for the tasks that were started since the last wait, and returns the first error.
func (b *background) wait() error {
	if b.last == nil {
		return nil
	}
	err := <-b.last
	b.last = nil
	return err
}
