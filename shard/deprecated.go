package shard

import (
	"time"

	"tributary/ledger"
	"tributary/snapshot"
)

// Deprecated: Use [SaveCheckpoint].
const SaveCut = SaveCheckpoint

// Deprecated: Use [LoadCheckpoint].
const LoadCut = LoadCheckpoint

// Deprecated: Use [DropCheckpoints].
const DropCuts = DropCheckpoints

// Deprecated: Use [Shard.CheckpointLoaded].
func (s *Shard) CutLoaded(id ledger.CheckpointID, parts []snapshot.Section, now time.Duration) []Out {
	return s.CheckpointLoaded(id, parts, now)
}

// Deprecated: Use [Shard.CheckpointNotLoaded].
func (s *Shard) CutUnread(id ledger.CheckpointID, damaged bool, err error, now time.Duration) []Out {
	return s.CheckpointNotLoaded(id, damaged, err, now)
}

// Deprecated: Use [Shard.CheckpointSaved].
func (s *Shard) CutSaved(id ledger.CheckpointID, now time.Duration) []Out {
	return s.CheckpointSaved(id, now)
}

// Deprecated: Use [Shard.CheckpointNotSaved].
func (s *Shard) CutNotSaved(id ledger.CheckpointID, err error) []Out {
	return s.CheckpointNotSaved(id, err)
}
