package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cmd/internal/commands/bench/stats"
	"tributary/comm"
	"tributary/comm/broker"
	"tributary/comm/direct"
	"tributary/comm/wire"
	"tributary/internal/base/loopback"
)

// benchTransportCmd measures the throughput of messages between two processes, over each transport.
type benchTransportCmd struct {
	Sizes   []int    `help:"Sizes of a message in KiB." default:"64,1024,4096"`
	Ways    []string `help:"Transports to interleave: frames over TCP in plain Go, our client over TCP, a stock NATS client, our connections through a broker, stock NATS clients through a broker." enum:"plain,tcp,stock,broker,nats" default:"plain,tcp,stock,broker,nats"`
	Turns   int      `help:"Number of repetitions; medians are reported." default:"10"`
	Seconds float64  `help:"Duration of each measurement, in seconds." default:"0.5"`
	JSON    bool     `name:"json" help:"Print a JSON line for each measure instead of a table: name, value, unit, baseline, ratio."`

	Take string `hidden:"" help:"Run as the receiver for this transport (used by the benchmark itself)."`
	Send string `hidden:"" help:"Run as the sender for this transport."`
	At   string `hidden:"" help:"Address of the receiver."`
	Size int    `hidden:"" help:"Bytes of a message."`
}

// baselines maps each transport to the transport that it is compared with.
var baselines = map[string]string{"tcp": "plain", "stock": "plain", "broker": "nats"}

// Run prints a line for each message size and transport.
func (c *benchTransportCmd) Run(ctx context.Context) error {
	switch {
	case c.Take != "":
		return c.take(ctx)
	case c.Send != "":
		return c.send(ctx)
	case c.Turns < 1 || c.Seconds <= 0 || len(c.Sizes) == 0 || slices.Min(c.Sizes) < 1 || slices.Max(c.Sizes) > 7<<10:
		return errors.New("--turns and --seconds must be above 0, --sizes from 1 to 7168 KiB")
	}
	var all []benchmark
	for _, kib := range c.Sizes {
		rates := map[string][]float64{}
		for range c.Turns {
			for _, way := range c.Ways {
				r, err := c.once(ctx, way, kib<<10)
				if err != nil {
					return fmt.Errorf("%s, %d KiB: %w", way, kib, err)
				}
				rates[way] = append(rates[way], r)
			}
		}
		for _, way := range c.Ways {
			m := benchmark{Name: fmt.Sprintf("push %d KiB, %s", kib, way), Value: stats.Median(rates[way]) / 1e9, Unit: "GB/s"}
			if base := rates[baselines[way]]; base != nil {
				var ratios []float64
				for i, r := range rates[way] {
					ratios = append(ratios, r/base[i])
				}
				m.Name += " against " + baselines[way]
				m.Baseline, m.Ratio, m.Least, m.Most, m.Turns = stats.Median(base)/1e9, stats.Median(ratios), slices.Min(ratios), slices.Max(ratios),
					len(ratios)
			}
			all = append(all, m)
		}
	}
	if c.JSON {
		return printMeasures(os.Stdout, all)
	}
	w := tabwriter.NewWriter(os.Stdout, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "message and way\tGB/s\tratio (range)")
	for _, m := range all {
		ratio := ""
		if m.Turns > 0 {
			ratio = fmt.Sprintf("%.2f (%.2f–%.2f)", m.Ratio, m.Least, m.Most)
		}
		fmt.Fprintf(w, "%s\t%.2f\t%s\n", m.Name, m.Value, ratio)
	}
	return w.Flush()
}

// once starts a sender and a receiver as processes, and returns the bytes per second.
func (c *benchTransportCmd) once(ctx context.Context, way string, size int) (float64, error) {
	p := &procs{ctx: ctx}
	defer p.end()
	args := []string{"bench", "transport", fmt.Sprint("--size=", size), fmt.Sprint("--seconds=", c.Seconds)}
	var in, out io.ReadCloser
	if err := p.start(&in, append(args, "--take="+way)...); err != nil {
		return 0, err
	}
	var at string
	if _, err := fmt.Fscanln(in, &at); err != nil {
		return 0, fmt.Errorf("the receiver did not start: %w", err)
	}
	if err := p.start(&out, append(args, "--send="+way, "--at="+at)...); err != nil {
		return 0, err
	}
	var rate float64
	if _, err := fmt.Fscanln(out, &rate); err != nil {
		return 0, fmt.Errorf("the sender did not end: %w", err)
	}
	return rate, nil
}

// The sender publishes its messages on the subject bench.there, and the receiver acknowledges them on bench.back.
const there, back = "bench.there", "bench.back"

// underWay is the number of bytes that a sender keeps in flight, as workers do.
const underWay = 8 << 20

// take runs the receiver. It prints its address and receives messages until it is killed.
func (c *benchTransportCmd) take(ctx context.Context) error {
	switch c.Take {
	case "plain":
		return c.takePlain()
	case "tcp", "stock":
		inside := comm.NewMemory()
		e, err := direct.Listen("127.0.0.1:0", inside, direct.EndpointOptions{})
		if err != nil {
			return err
		}
		if err := answer(inside.Connect("receiver")); err != nil {
			return err
		}
		fmt.Println(e.Addr())
		return e.Run(ctx)
	}
	b, err := broker.Start(broker.Options{OwnToken: broker.TokenOfUser})
	if err != nil {
		return err
	}
	if c.Take == "nats" {
		nc, err := nats.Connect(b.URL(), nats.Token(b.Token()))
		if err != nil {
			return err
		}
		if _, err := nc.Subscribe(there, func(*nats.Msg) { nc.Publish(back, nil) }); err != nil { // If Publish fails, the sender times out.
			return err
		}
		if err := nc.Flush(); err != nil {
			return err
		}
	} else {
		conn, err := comm.DialNATS(ctx, comm.Options{URL: b.URL()})
		if err != nil {
			return err
		}
		if err := errors.Join(answer(conn), conn.Flush(ctx)); err != nil {
			return err
		}
	}
	fmt.Println(b.URL())
	<-ctx.Done()
	return b.Close()
}

// answer makes conn acknowledge every message. The sender limits its unacknowledged bytes, so it waits for these.
func answer(conn comm.Conn) error {
	_, err := conn.Subscribe(there, func(_ string, m *wire.Message) {
		m.Release()
		if err := conn.Publish(back, &wire.Header{Kind: wire.Ack, Job: "bench"}, nil); err != nil {
			fmt.Fprintln(os.Stderr, "the acknowledgement was not sent:", err)
		}
	})
	return err
}

func (c *benchTransportCmd) takePlain() error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println(l.Addr())
	nc, err := l.Accept()
	if err != nil {
		return err
	}
	for buf, n := make([]byte, c.Size), make([]byte, 4); ; {
		if _, err := io.ReadFull(nc, n); err != nil {
			return nil // the sender has ended
		}
		if _, err := io.ReadFull(nc, buf[:binary.LittleEndian.Uint32(n)]); err != nil {
			return err
		}
		if _, err := nc.Write(n[:1]); err != nil {
			return err
		}
	}
}

// send runs the sender for the configured time, and prints the acknowledged bytes per second.
func (c *benchTransportCmd) send(ctx context.Context) error {
	room, tail := make(chan struct{}, max(1, underWay/c.Size)), make([]byte, c.Size)
	one, err := c.sender(ctx, tail, func() { <-room })
	if err != nil {
		return err
	}
	enter := func() error {
		select {
		case room <- struct{}{}:
			return nil
		case <-time.After(20 * time.Second):
			return errors.New("messages were lost")
		}
	}
	start, n := time.Now(), 0
	for ; time.Since(start).Seconds() < c.Seconds; n++ {
		if err := enter(); err != nil {
			return err
		}
		if err := one(); err != nil {
			return err
		}
	}
	for range cap(room) { // Wait for the last acknowledgements: each frees one slot of room, so take all slots.
		if err := enter(); err != nil {
			return err
		}
	}
	fmt.Println(float64(n) * float64(c.Size) / time.Since(start).Seconds())
	return nil
}

// sender connects to the receiver, and returns a function that sends one message whose payload is the argument tail.
// The callback named arrived runs for each acknowledgement.
func (c *benchTransportCmd) sender(ctx context.Context, tail []byte, arrived func()) (func() error, error) {
	var conn comm.Conn
	var err error
	switch c.Send {
	case "plain":
		nc, err := net.Dial("tcp", c.At)
		if err != nil {
			return nil, err
		}
		go func() { // ends with the process
			for b := make([]byte, 1); ; arrived() {
				if _, err := nc.Read(b); err != nil {
					return
				}
			}
		}()
		return func() error {
			bufs := net.Buffers{binary.LittleEndian.AppendUint32(nil, uint32(len(tail))), tail}
			_, err := bufs.WriteTo(nc)
			return err
		}, nil
	case "nats":
		token, err := loopback.UserToken()
		if err != nil {
			return nil, err
		}
		nc, err := nats.Connect(c.At, nats.Token(token))
		if err != nil {
			return nil, err
		}
		_, err = nc.Subscribe(back, func(*nats.Msg) { arrived() })
		return func() error { return nc.Publish(there, tail) }, errors.Join(err, nc.Flush())
	case "tcp":
		conn, err = direct.Dial(ctx, c.At, direct.Client{Name: "sender", TCP: true})
	default:
		conn, err = comm.DialNATS(ctx, comm.Options{URL: c.At})
	}
	if err != nil {
		return nil, err
	}
	_, err = conn.Subscribe(back, func(_ string, m *wire.Message) {
		m.Release()
		arrived()
	})
	h := &wire.Header{Kind: wire.Push, Job: "bench", Worker: "sender"}
	return func() error { return comm.Share(conn, there, h, tail, 1) }, errors.Join(err, conn.Flush(ctx))
}
