package launch

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	_ "embed" // for siteCustomize
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/checkpoint"
	"tributary/cluster/admin"
	"tributary/cmd/internal/bridge/attach"
	"tributary/comm"
)

// This file starts all scripts of a run with equal random generators, so that they build the same data and model.

//go:embed start/sitecustomize.py
var siteCustomize []byte

// runSeed is the seed of the scripts' global generators. It is never 0, and numpy takes only 32 bits.
type runSeed uint32

func seedOf(parts ...any) runSeed {
	sum := sha256.Sum256(fmt.Appendln(nil, parts...))
	return runSeed(max(1, binary.LittleEndian.Uint32(sum[:])))
}

func (s runSeed) String() string { return strconv.FormatUint(uint64(s), 10) }

// parseSeed returns 0 if the text is no seed.
func parseSeed(text []byte) runSeed {
	n, err := strconv.ParseUint(string(text), 10, 32)
	if err != nil {
		return 0
	}
	return runSeed(n)
}

// seedPath returns the file with the seed of a run without a list. Each command that shares the folder has its own.
func (c *Cmd) seedPath() string { return filepath.Join(c.Dir, clusterDir, "seed-"+c.Job) }

// folderSeed returns the seed in the run's folder. If there is none, it stores a random one.
func (c *Cmd) folderSeed() (runSeed, error) {
	text, _ := os.ReadFile(c.seedPath()) // If the file cannot be read, it cannot be written either.
	if seed := parseSeed(text); seed != 0 {
		return seed, nil
	}
	seed := seedOf(rand.Text())
	return seed, checkpoint.WriteFile(c.seedPath(), []byte(seed.String()))
}

// seedPatience limits each request for the seed.
const seedPatience = 10 * time.Second

// storedSeed returns the seed with which the command's job was made, or 0. It outlasts the folder, as in a backup.
func (l *launcher) storedSeed(ctx context.Context) runSeed {
	if l.cluster.auth == nil {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, seedPatience)
	defer cancel()
	rec, err := admin.Job(ctx, l.cluster.auth, l.cmd.Job)
	if err != nil {
		return 0
	}
	return runSeed(rec.Seeds.Run)
}

// chooseSeed sets the seed of a run that has started its own cluster.
func (l *launcher) chooseSeed(ctx context.Context) error {
	seed, err := l.cmd.folderSeed()
	l.seed.Store(uint32(cmp.Or(l.storedSeed(ctx), seed)))
	return err
}

// offerSeed answers the launchers that join this one's cluster. The answer is 0 until the seed is chosen.
func (l *launcher) offerSeed() {
	l.cluster.servers.answer(comm.SeedSubject("*", "*"), func() string { return runSeed(l.seed.Load()).String() })
}

// askForSeed sets the seed of a launcher that has joined a cluster. If no launcher has started that cluster, those that
// join it have only the job's name in common.
func (l *launcher) askForSeed(ctx context.Context) error {
	seed, err := l.seedOfCluster(ctx)
	if err != nil {
		return fmt.Errorf("ask the launcher at %s for the run's seed: %w; start this command again", l.cmd.At(), err)
	}
	if seed == 0 {
		seed = cmp.Or(l.storedSeed(ctx), seedOf(l.cmd.Job))
	}
	l.seed.Store(uint32(seed))
	return nil
}

// seedOfCluster returns the seed of the launcher that has started the cluster, or 0 if there is none to ask.
func (l *launcher) seedOfCluster(ctx context.Context) (runSeed, error) {
	creds, job, nc := l.cmd.CredsFile(), l.cmd.Job, l.cluster.link.NATS()
	if creds.CheckWorker(job, "") != nil { // The script names its jobs itself.
		return 0, nil
	}
	name := cmp.Or(creds.WorkerName(), rand.Text())
	replies, err := nc.SubscribeSync(comm.SeedReplySubject(job, name))
	if err != nil {
		return 0, err
	}
	defer func() { _ = replies.Unsubscribe() }() // It fails only if the connection has ended.
	for ctx.Err() == nil {
		if err := nc.PublishRequest(comm.SeedSubject(job, name), replies.Subject, nil); err != nil {
			return 0, err
		}
		asking, cancel := context.WithTimeout(ctx, seedPatience)
		reply, err := replies.NextMsgWithContext(asking)
		cancel()
		if errors.Is(err, nats.ErrNoResponders) {
			return 0, nil
		}
		if err != nil {
			return 0, err
		}
		if seed := parseSeed(reply.Data); seed != 0 {
			return seed, nil
		}
		admin.Sleep(ctx, retryEvery)
	}
	return 0, ctx.Err()
}

const seedVariable = "TRIBUTARY_RUN_SEED="

// isFederated reports whether the script is a federated site or server, whose random numbers nobody else may know. If
// the call is in another file, it ends the script with [attach.WantsNoSeed].
func (c *Cmd) isFederated() bool {
	if len(c.Script) == 0 || filepath.Ext(c.Script[0]) != ".py" {
		return false
	}
	text, _ := os.ReadFile(c.Script[0]) // Python reports a script that cannot be read.
	return strings.Contains(string(text), "run_client(") || strings.Contains(string(text), "run_server(")
}

// withoutSeedIfAsked returns a function that runs a script like run, and again without the run's seed if the script
// asks for that. Later starts of that process get none either.
func withoutSeedIfAsked(run runFunc) runFunc {
	var secret sync.Map // of processes
	return func(work context.Context, p *process, further ...string) error {
		if _, asked := secret.Load(p); !asked {
			err := run(work, p, further...)
			if work.Err() != nil || !slices.ContainsFunc(p.journal.Entries(), func(e attach.Entry) bool { return e.Event == attach.WantsNoSeed }) {
				return err
			}
			secret.Store(p, true)
		}
		return run(work, p, append(slices.Clip(further), seedVariable)...)
	}
}

// withSeed returns env with what makes Python scripts draw the same numbers, and iterate over sets in the same order.
// Before each start, [writeStartFile] must have put its file into the launch's folder.
func (l *launcher) withSeed(env []string, folder string) []string {
	const pathVariable = "PYTHONPATH="
	seed := runSeed(l.seed.Load()).String()
	if l.cmd.isFederated() {
		seed = ""
	}
	path := startFolder(folder)
	for _, e := range slices.Backward(env) {
		if own, ok := strings.CutPrefix(e, pathVariable); ok {
			if own != "" {
				path += string(os.PathListSeparator) + own
			}
			break
		}
	}
	// Later entries take precedence. A fixed hash seed also keeps the order of a set when the run starts over.
	return slices.Concat([]string{"PYTHONHASHSEED=0"}, env, []string{pathVariable + path, seedVariable + seed})
}

func startFolder(folder string) string { return filepath.Join(folder, "start") }

// writeStartFile provides the file that Python runs before a script. A cleaner of temporary files may have removed it.
func writeStartFile(folder string) error {
	path := filepath.Join(startFolder(folder), "sitecustomize.py")
	if _, err := os.Stat(path); err == nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(path), "") // Another script may be starting.
	if err != nil {
		return err
	}
	_, err = file.Write(siteCustomize)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), path)
}
