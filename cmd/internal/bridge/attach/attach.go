// Package attach is the connection to a worker in another language. That process, the parent, starts this program as
// its child, shares memory with it for tensors, and sends requests as JSON lines over a socket (docs/internals/protocol.md).
//
// A [Conn] reads the requests and passes each to its [Operation]. The packages training and federation define the
// operations. A [Monitor] tells the parent's launcher what happens to the parent.
package attach

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"tributary/internal/base/shm"
)

// Protocol is the version of the protocol with the parent. Raise it, and PROTOCOL in the Python package, whenever you
// add a request or a field.
const Protocol = 15

// maxLine limits a request's size in bytes. The largest requests describe a model, with the names of all its tensors.
const maxLine = 64 << 20

// Conn is the connection with one parent. Any goroutine may send lines and warnings.
type Conn struct {
	Memory *Memory

	socket  io.ReadWriter
	log     *slog.Logger
	mu      sync.Mutex             // lets one goroutine at a time write to socket
	warning atomic.Pointer[string] // a pending message for the user, which the next reply carries

	// [Conn.Serve] sets these fields.
	in      *bufio.Scanner
	dismiss context.CancelCauseFunc
}

// NewConn returns the connection over a socket that is closed when the parent exits, and a file that the parent shares.
func NewConn(socket io.ReadWriter, memory *os.File, log *slog.Logger) *Conn {
	c := &Conn{socket: socket, log: log}
	c.Memory = &Memory{File: memory, conn: c, regions: map[*byte]region{}}
	return c
}

// header holds the fields of a line that belong to no operation. Lines that have only Waiting, Map, Socket or Fill may
// precede a reply.
type header struct {
	Waiting string   `json:"waiting,omitempty"`
	Map     *mapping `json:"map,omitempty"`
	Socket  bool     `json:"socket,omitempty"` // The watchdog's socket comes with this line.
	Fill    bool     `json:"fill,omitempty"`   // The parent fills region 0, and then writes to the pipe that comes with this line.

	Error   string `json:"error,omitempty"`
	Kind    string `json:"kind,omitempty"`    // selects the parent's exception; see [kinds]
	Warning string `json:"warning,omitempty"` // a message for the user, which any reply may have
}

// encodeLine returns one JSON object with the fields of h, and then the fields of body, which is a struct or nil.
func encodeLine(h header, body any) ([]byte, error) {
	first, _ := json.Marshal(h) // Numbers and strings always encode.
	rest, err := json.Marshal(body)
	switch {
	case err != nil:
		return nil, err
	case string(rest) == "null" || string(rest) == "{}":
		return append(first, '\n'), nil
	case h == header{}:
		return append(rest, '\n'), nil
	}
	return fmt.Appendf(nil, "%s,%s\n", first[:len(first)-1], rest[1:]), nil
}

func (c *Conn) write(h header, body any) error {
	line, err := encodeLine(h, body)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	_, err = c.socket.Write(line)
	return err
}

// Send writes the fields of the struct body to the parent, with any warning that [Conn.Warn] has queued.
func (c *Conn) Send(body any) error { return c.reply(header{}, body) }

func (c *Conn) reply(h header, body any) error {
	if text := c.warning.Swap(nil); text != nil {
		h.Warning = *text
	}
	return c.write(h, body)
}

// Waiting sends the parent a progress message that says why its current request has no reply yet.
func (c *Conn) Waiting(text string) {
	if err := c.write(header{Waiting: text}, nil); err != nil {
		c.log.Debug("the parent is gone", "err", err)
	}
}

// Warn adds a warning to the next reply, after any that is pending.
func (c *Conn) Warn(text string) {
	for {
		all, pending := text, c.warning.Load()
		if pending != nil && strings.Contains(*pending, text) {
			return
		} else if pending != nil {
			all = *pending + "; " + text
		}
		if c.warning.CompareAndSwap(pending, &all) {
			return
		}
	}
}

// PendingWarning returns the warning that the next reply would carry, or nil.
func (c *Conn) PendingWarning() *string { return c.warning.Load() }

// sendFile sends a line with a file descriptor.
func (c *Conn) sendFile(h header, fd int) error {
	to, err := c.UnixSocket()
	if err != nil {
		return err
	}
	line, err := encodeLine(h, nil)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return shm.Send(to, line, fd)
}

// UnixSocket returns the socket, so that it can be passed to another process.
func (c *Conn) UnixSocket() (*net.UnixConn, error) {
	socket, ok := c.socket.(*net.UnixConn)
	if !ok {
		return nil, errMemory
	}
	return socket, nil
}
