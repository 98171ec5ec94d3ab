package roster

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"tributary/comm/wire"
	"tributary/internal/core/ledger"
)

// Beat is a server's heartbeat for one job: what it is doing, and which files it has.
type Beat struct {
	ledger.Server
	Seq      uint64 // sequence number among the heartbeats of this process
	Flags    Flag
	Memory   int64  // bytes that other jobs leave to this one; 0: unknown
	Trouble  string // why the server is unfit or cannot copy checkpoint files; otherwise empty
	Timeline uint64 // the timeline for which Files was listed
	Files    Files
	// Notice is the time until the machine of a server that exits is lost, or 0 if that is unknown. Only the coordinator
	// reads it, so a change does not count for [Beat.Repeats].
	Notice   time.Duration
	Handover wire.HandoverProgress
}

// Flag is a set of status bits that a server reports in its heartbeat.
type Flag uint16

// The flags of a heartbeat.
const (
	Leads   Flag = 1 << iota // it runs the coordinator
	Leaving                  // it is giving up its shards and accepts no new ones
	Exits                    // its process exits after leaving, even if no other server remains
	Copying                  // it is fetching files without errors so far, or auditing the copies of a finished job
	Calls                    // it needs the other servers to be active, although the job has finished
	Reopens                  // it serves the model of a finished job in place of an earlier process
	Unfit                    // its disk or its link fails, as Trouble says; it accepts no shards or copies
	Standby                  // it takes shards only if the other servers cannot hold them
	LowDisk                  // its disk has no room for two more checkpoints of a job with checkpoint.extra
	Departs                  // its disk may be gone soon, so it takes no copies, and its files count as none
	Spoiled                  // of a part of the checkpoint to resume from, it has the only file, which is damaged
)

// Is reports whether the flag is set.
func (b *Beat) Is(f Flag) bool { return b.Flags&f != 0 }

// Repeats reports whether b tells other servers nothing that the heartbeat was did not.
func (b *Beat) Repeats(was *Beat) bool {
	return b.Server == was.Server && b.Flags == was.Flags && b.Trouble == was.Trouble && b.Timeline == was.Timeline &&
		b.Handover == was.Handover && slices.Equal(b.Files, was.Files)
}

// File is a part of a checkpoint on a server's disk.
type File struct {
	ledger.Part
	Seal uint32 // the checksum at the end of the file; 0: unknown
}

// Files is a list of checkpoint files, sorted by timeline, step and shard.
type Files []File

func compare(f File, p ledger.Part) int {
	return cmp.Or(cmp.Compare(f.Cut.Timeline, p.Cut.Timeline), cmp.Compare(f.Cut.Step, p.Cut.Step), cmp.Compare(f.Shard, p.Shard))
}

// Seal returns the checksum of the file for checkpoint part p, and whether fs contains that file.
func (fs Files) Seal(p ledger.Part) (seal uint32, ok bool) {
	i, ok := slices.BinarySearchFunc(fs, p, compare)
	if !ok {
		return 0, false
	}
	return fs[i].Seal, true
}

// Has reports whether fs contains the file for checkpoint part p.
func (fs Files) Has(p ledger.Part) bool {
	_, ok := fs.Seal(p)
	return ok
}

// With returns fs with f added, replacing any file for the same checkpoint part. It may modify fs.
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
	maxFiles   = 1 << 18 // only the newest files are listed, so that a heartbeat fits into one message
)

var le = binary.LittleEndian

// Encode returns the header and payload of the message that carries the heartbeat for the named job.
func (b *Beat) Encode(job string) (wire.Header, []byte) {
	h := wire.Header{Kind: wire.Serving, Job: job, Worker: b.Node, Incarnation: b.Process, Epoch: b.Run, Seq: b.Seq,
		Timeline: b.Timeline}
	wire.Notice{Left: b.Notice}.Put(&h)
	b.Handover.Put(&h)
	trouble := b.Trouble[:min(len(b.Trouble), maxTrouble)]
	payload := le.AppendUint16(make([]byte, 0, fixedLen+len(trouble)+fileLen*len(b.Files)), uint16(b.Flags))
	payload = le.AppendUint64(payload, uint64(b.Memory))
	payload = append(le.AppendUint16(payload, uint16(len(trouble))), trouble...)
	for _, f := range b.Files[max(0, len(b.Files)-maxFiles):] {
		payload = le.AppendUint64(le.AppendUint64(payload, f.Cut.Timeline), f.Cut.Step)
		payload = le.AppendUint32(le.AppendUint32(payload, uint32(f.Shard)), f.Seal)
	}
	return h, payload
}

// ErrBeat is returned by [Decode] and [Unbundle] for a malformed heartbeat.
var ErrBeat = errors.New("bad heartbeat of a server")

// Decode parses a heartbeat that [Beat.Encode] produced. It never panics, and does not retain the payload.
func Decode(h *wire.Header, payload []byte) (*Beat, error) {
	if len(payload) < fixedLen || h.Worker == "" {
		return nil, ErrBeat
	}
	b := &Beat{Server: ledger.Server{Node: h.Worker, Process: h.Incarnation, Run: h.Epoch}, Seq: h.Seq, Timeline: h.Timeline,
		Flags: Flag(le.Uint16(payload)), Memory: int64(le.Uint64(payload[2:]))}
	b.Notice = wire.NoticeOf(h).Left
	b.Handover = wire.HandoverProgressOf(h)
	n, payload := int(le.Uint16(payload[10:])), payload[fixedLen:]
	if n > min(len(payload), maxTrouble) || (len(payload)-n)%fileLen != 0 || b.Memory < 0 {
		return nil, ErrBeat
	}
	b.Trouble, b.Files = string(payload[:n]), make(Files, 0, len(payload)/fileLen)
	for x := range slices.Chunk(payload[n:], fileLen) {
		p := ledger.Part{Cut: ledger.CheckpointID{Timeline: le.Uint64(x), Step: le.Uint64(x[8:])}, Shard: int(le.Uint32(x[16:]))}
		if last := len(b.Files) - 1; p.Shard >= ledger.MaxShards || last >= 0 && compare(b.Files[last], p) >= 0 {
			return nil, ErrBeat
		}
		b.Files = append(b.Files, File{p, le.Uint32(x[20:])})
	}
	return b, nil
}
