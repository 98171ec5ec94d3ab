package launch

import (
	"path/filepath"

	"tributary/cmd/internal/launcher/recovery"
)

// This file connects the launcher to the parts of package recovery that runs without a list need too.

func (r *runCluster) forRecovery() recovery.Cluster {
	return recovery.Cluster{Store: r.auth, Servers: r.servers}
}

// serverFolder returns the folder of the only server of a run without a list.
func (c *Cmd) serverFolder() string { return filepath.Join(c.Dir, clusterDir, runServer) }

// backupFile describes the file that --from names.
func (l *launcher) backupFile() *recovery.BackupFile {
	return &recovery.BackupFile{Path: l.cmd.From, Dir: l.cmd.Dir, Fresh: l.cmd.Fresh, Say: l.out.say}
}

// adoptJobOf makes the job of a backup that was read the scripts' job, unless --job names one.
func (c *Cmd) adoptJobOf(file *recovery.BackupFile) {
	if !c.named && file.Job() != "" {
		c.Job = file.Job()
	}
}

// requests returns the part that takes jobs back to earlier checkpoints.
func (l *launcher) requests() recovery.Requests {
	return recovery.Requests{Cluster: l.cluster.forRecovery(), Folder: l.cmd.folder(), Say: l.out.say}
}
