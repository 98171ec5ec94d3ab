package shard

import (
	"slices"
	"testing"

	"tributary/comm/wire"
)

// publishFiveSteps returns a job with publish after five steps, and each version of its first chunk in bfloat16.
func publishFiveSteps(t *testing.T, logBytes int) (s *story, versions [][]uint16) {
	cfg := sgdJob(t, 1, 9)
	cfg.Publish, cfg.LogBytes = true, logBytes
	s = newStory(t, cfg, 2)
	for v := range uint64(6) {
		if v > 0 {
			s.step(v - 1)
		}
		versions = append(versions, make([]uint16, 8))
		wire.ToHalf(versions[v], s.parameters()[:8])
	}
	return s, versions
}

func TestFollowerGetsDeltasOnlyForValuesInTheLog(t *testing.T) {
	const allEntries, twoEntries = 1 << 20, 200
	for _, c := range []struct {
		name           string
		logBytes       int
		claims, has    uint64 // the version that the follower names, and the one whose values it has
		target, result uint64
		whole          bool
	}{
		{"from the start", allEntries, 0, 0, 5, 5, false},
		{"between old versions", allEntries, 1, 1, 3, 3, false},
		{"other values under the same version", allEntries, 2, 1, 5, 5, true},
		{"the right values under another version", allEntries, 2, 5, 5, 5, false},
		{"from the oldest entry", twoEntries, 3, 3, 5, 5, false},
		{"from a dropped entry", twoEntries, 2, 2, 5, 5, true},
		{"to a version that has left the memory", twoEntries, 0, 0, 1, 4, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, versions := publishFiveSteps(t, c.logBytes)
			checksum := func(v uint64) uint32 { return wire.Checksum(wire.BytesHalf(versions[v])) }
			request := wire.Header{Kind: wire.AskDelta, Step: c.target}
			wire.HeldChunk{Exists: true, Version: c.claims, Checksum: checksum(c.has)}.Put(&request)
			reply, payload := s.readFirstShard(request, nil)
			want := wire.ChunkUpdate{Version: c.result, Checksum: checksum(c.result), Whole: c.whole}
			if got := wire.ChunkUpdateOf(&reply); got != want {
				t.Fatalf("got %+v, want %+v", got, want)
			}
			values := slices.Clone(versions[c.has])
			if c.whole {
				wire.CopyHalves(values, payload)
			} else if err := new(wire.DeltaCodec).Apply(values, payload); err != nil {
				t.Fatal(err)
			}
			if !slices.Equal(values, versions[c.result]) {
				t.Errorf("the follower has %x, want %x", values, versions[c.result])
			}
		})
	}
}

func TestFollowerRequestsWithoutValues(t *testing.T) {
	s, _ := publishFiveSteps(t, 0)
	reply, _ := s.readFirstShard(wire.Header{Kind: wire.AskDelta, Probe: 1, Seq: 7}, nil)
	if status := wire.LogStatusOf(&reply); status.Lowest != 5 || status.Logged == 0 || reply.Seq != 7 {
		t.Errorf("a probe: %+v", reply)
	}
	if reply, _ = s.readFirstShard(wire.Header{Kind: wire.AskDelta, Step: 6}, nil); reply.Kind == wire.Delta {
		t.Errorf("a future version: %+v", reply)
	}
	if reply, _ = s.readFirstShard(wire.Header{Kind: wire.AskDelta, Chunk: 5}, nil); reply.Code != wire.ErrBadShape {
		t.Errorf("another shard's chunk: %+v", reply)
	}
	s = newStory(t, sgdJob(t, 1, 9), 1)
	if reply, _ = s.readFirstShard(wire.Header{Kind: wire.AskDelta}, nil); reply.Code != wire.ErrForbidden {
		t.Errorf("a job without publish: %+v", reply)
	}
}
