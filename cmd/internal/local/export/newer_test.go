package export

import (
	"testing"

	"tributary/internal/core/ledger"
)

func TestBackupIsComparedBySlowestRank(t *testing.T) {
	b := BackupReader{Checkpoint: ledger.CheckpointID{Timeline: 2, Step: 50}, Slowest: 20}
	for folder, want := range map[ledger.Progress]bool{
		{Timeline: 1, Step: 50, Lag: 40}: true,
		{Timeline: 1, Step: 50, Lag: 30}: true,
		{Timeline: 2, Step: 20}:          true,
		{Timeline: 2, Step: 50, Lag: 30}: false,
		{Timeline: 3, Step: 50}:          false,
	} {
		if got := b.NewerThan(folder); got != want {
			t.Errorf("newer than %+v: %v, want %v", folder, got, want)
		}
	}
}
