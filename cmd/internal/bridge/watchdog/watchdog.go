// Package watchdog shows where a Python script hangs, and ends it. It runs outside of the script's process, because a
// script that is stopped, or whose native code holds the GIL, can do neither.
//
// python/tributary/_base/watchdog.py is the other end of its socket; docs/internals/protocol.md describes their lines.
//
// The stacks are printed once for each place after a minute and ten times the median step, and again at timeouts.step.
// The worker then gives up its ranks, and a late push does not count. A script of `tributary run` is killed with its
// loader processes, which counts as a restart. Any other script exits with status 1, or is killed if it cannot. The
// processes of a torch group on the first one's machine are all killed, so that their launcher restarts the group
// whole.
package watchdog

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"
)

// script is what a script says about itself. Each of its lines of JSON changes the fields that the line has.
type script struct {
	process
	Trainer     string    `json:"trainer"`     // the ID of the thread that trains, as stacks print it
	Interactive bool      `json:"interactive"` // The process is a notebook or a prompt, and is never ended.
	Group       []process `json:"group"`       // the other processes of its torch process group
}

// Watchdog watches one script. Waits and Close may be called at any time, the other methods only one after the other.
type Watchdog struct {
	conn   *net.UnixConn
	stacks chan string     // lines of stacks; closed when the script has closed its end
	shown  map[string]bool // the places whose stacks were printed

	mu       sync.Mutex
	script   script    // guarded by mu
	stderr   *os.File  // the script's standard error; guarded by mu
	waitedAt time.Time // when the script last said that it waits for others; guarded by mu
}

// New starts a watchdog. It calls send with the descriptor of the script's end of the socket.
func New(send func(fd int) error) (*Watchdog, error) {
	conn, err := connect(send)
	if err != nil {
		return nil, err
	}
	w := &Watchdog{conn: conn, stacks: make(chan string, maxStackLines), shown: map[string]bool{}}
	go w.read()
	return w, nil
}

// read handles the script's lines until the socket is closed.
func (w *Watchdog) read() {
	defer close(w.stacks)
	stderr := receiveFile(w.conn)
	w.mu.Lock()
	w.stderr = stderr
	w.mu.Unlock()
	lines := bufio.NewScanner(w.conn)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		w.handle(lines.Text())
	}
}

func (w *Watchdog) handle(line string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case line == "waiting":
		w.waitedAt = time.Now()
	case strings.HasPrefix(line, "{"):
		_ = json.Unmarshal([]byte(line), &w.script) // A script that is not described gets no signal.
	case len(w.stacks) < cap(w.stacks):
		w.stacks <- line
	}
}

func (w *Watchdog) described() script {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.script
}

// waitLasts is how long the line "waiting" holds. The script repeats it, so a script that is stopped ceases to wait.
const waitLasts = 500 * time.Millisecond

// Waits reports whether the script waits for servers or other processes, as in another job or at a barrier.
func (w *Watchdog) Waits() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.waitedAt) < waitLasts
}

// Show prints the headline and the script's stacks, unless it has printed the stacks for the script's present place.
func (w *Watchdog) Show(headline string) {
	if stacks, isNew := w.newStacks(5 * time.Second); isNew {
		w.print(headline + "\n" + stacks)
	}
}

// ShowLast is like Show for a script that is about to be ended. It always prints the headline, and the other processes
// of the script's group print their stacks too.
func (w *Watchdog) ShowLast(headline string) {
	stacks, isNew := w.newStacks(500 * time.Millisecond)
	if !isNew {
		stacks = "The stacks of this place were printed before.\n"
	}
	w.print(headline + "\n" + stacks)
	for _, p := range w.described().Group {
		if p.askForStacks() {
			time.Sleep(quietAfter)
		}
	}
}

// print writes to the script's standard error. It gives up after a second, since a full pipe may be why the script hangs.
func (w *Watchdog) print(text string) {
	w.mu.Lock()
	stderr := w.stderr
	w.mu.Unlock()
	written := make(chan struct{})
	go func() {
		defer close(written)
		_, _ = stderr.WriteString(text) // A nil file returns an error.
	}()
	select {
	case <-written:
	case <-time.After(time.Second):
	}
}

// End makes the script exit with a failure, and kills its loader processes and the other processes of its group on
// this machine.
func (w *Watchdog) End() {
	s := w.described()
	if s.Interactive {
		return
	}
	others := s.children() // They cannot be found once their parent has gone.
	for _, p := range s.Group {
		others = append(others, p)
		others = append(others, p.children()...)
	}
	w.ask("exit")
	if !w.closesWithin(300 * time.Millisecond) {
		s.kill()
	}
	for _, p := range others {
		p.kill()
	}
}

// closesWithin reports whether the script closes its end of the socket in the given time.
func (w *Watchdog) closesWithin(d time.Duration) bool {
	for limit := time.After(d); ; {
		select {
		case _, open := <-w.stacks:
			if !open {
				return true
			}
		case <-limit:
			return false
		}
	}
}

// ask sends a request to the script's thread. Callers notice a failure by the missing effect.
func (w *Watchdog) ask(request string) {
	_ = w.conn.SetWriteDeadline(time.Now().Add(time.Second))
	_, _ = io.WriteString(w.conn, request+"\n")
}

// Close ends the watch.
func (w *Watchdog) Close() {
	w.conn.Close()
	for range w.stacks { // until read has returned
	}
	w.stderr.Close()
}
