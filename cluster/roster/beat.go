package roster

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"tributary/comm/wire"
	"tributary/ledger"
)

// Beat is a server's heartbeat for one job: what it is doing, and which files it has.
type Beat struct {
	ledger.Server
	Seq      uint64 // counts the heartbeats of its process
	Flags    Flag
	Memory   int64  // bytes that other jobs leave to this one; 0: unknown
	Trouble  string // why it takes no copies
	Timeline uint64 // for which it has listed its Files
	Files    Files
}

// Flag is something that a server says of itself.
type Flag uint16

// The flags.
const (
	Leads   Flag = 1 << iota // it runs the coordinator
	Leaving                  // it gives up what it has, and takes nothing
	Exits                    // and then its process ends, even if there is no other
	Copying                  // it fetches files, with success so far, or looks for those of a finished job
	Calls                    // it needs the others, although the job has finished
	Reopens                  // it serves the model of a finished job in place of an earlier process
	Bundles                  // it understands heartbeats that bundle all jobs, and lets stopped jobs rest
)

// Is reports whether the flag is set.
func (b *Beat) Is(f Flag) bool { return b.Flags&f != 0 }

// File is a part of a checkpoint on a server's disk.
type File struct {
	ledger.Part
	Seal uint32 // the checksum that it ends with; 0: unknown
}

// Files are sorted by timeline, step and shard.
type Files []File

func compare(f File, p ledger.Part) int {
	return cmp.Or(cmp.Compare(f.Cut.Timeline, p.Cut.Timeline), cmp.Compare(f.Cut.Step, p.Cut.Step), cmp.Compare(f.Shard, p.Shard))
}

// Seal is that of a part, if it is there.
func (fs Files) Seal(p ledger.Part) (seal uint32, ok bool) {
	i, ok := slices.BinarySearchFunc(fs, p, compare)
	if !ok {
		return 0, false
	}
	return fs[i].Seal, true
}

// Has reports whether a part is there.
func (fs Files) Has(p ledger.Part) bool {
	_, ok := fs.Seal(p)
	return ok
}

// With adds a file, or replaces that of its part.
func (fs Files) With(f File) Files {
	i, ok := slices.BinarySearchFunc(fs, f.Part, compare)
	if !ok {
		return slices.Insert(fs, i, f)
	}
	fs[i] = f
	return fs
}

const (
	maxTrouble = 1 << 10
	fixedLen   = 2 + 8 + 2
	fileLen    = 8 + 8 + 4 + 4
	maxFiles   = 1 << 18 // the newest; they fit into a message
)

var le = binary.LittleEndian

// Encode is the heartbeat as a message.
func (b *Beat) Encode(job string) (wire.Header, []byte) {
	trouble := b.Trouble[:min(len(b.Trouble), maxTrouble)]
	tail := le.AppendUint16(make([]byte, 0, fixedLen+len(trouble)+fileLen*len(b.Files)), uint16(b.Flags))
	tail = le.AppendUint64(tail, uint64(b.Memory))
	tail = append(le.AppendUint16(tail, uint16(len(trouble))), trouble...)
	for _, f := range b.Files[max(0, len(b.Files)-maxFiles):] {
		tail = le.AppendUint64(le.AppendUint64(tail, f.Cut.Timeline), f.Cut.Step)
		tail = le.AppendUint32(le.AppendUint32(tail, uint32(f.Shard)), f.Seal)
	}
	return wire.Header{Kind: wire.Serving, Job: job, Worker: b.Node, Incarnation: b.Process, Epoch: b.Run, Seq: b.Seq, Timeline: b.Timeline}, tail
}

// ErrBeat is the error of [Decode].
var ErrBeat = errors.New("bad heartbeat of a server")

// Decode reads what Encode wrote. It never panics, and keeps nothing of the tail.
func Decode(h *wire.Header, tail []byte) (*Beat, error) {
	if len(tail) < fixedLen || h.Worker == "" {
		return nil, ErrBeat
	}
	b := &Beat{Server: ledger.Server{Node: h.Worker, Process: h.Incarnation, Run: h.Epoch}, Seq: h.Seq, Timeline: h.Timeline,
		Flags: Flag(le.Uint16(tail)), Memory: int64(le.Uint64(tail[2:]))}
	n, tail := int(le.Uint16(tail[10:])), tail[fixedLen:]
	if n > min(len(tail), maxTrouble) || (len(tail)-n)%fileLen != 0 || b.Memory < 0 {
		return nil, ErrBeat
	}
	b.Trouble, b.Files = string(tail[:n]), make(Files, 0, len(tail)/fileLen)
	for x := range slices.Chunk(tail[n:], fileLen) {
		p := ledger.Part{Cut: ledger.CutID{Timeline: le.Uint64(x), Step: le.Uint64(x[8:])}, Shard: int(le.Uint32(x[16:]))}
		if last := len(b.Files) - 1; p.Shard >= ledger.MaxShards || last >= 0 && compare(b.Files[last], p) >= 0 {
			return nil, ErrBeat
		}
		b.Files = append(b.Files, File{p, le.Uint32(x[20:])})
	}
	return b, nil
}
