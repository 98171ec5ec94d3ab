package broker

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"tributary/comm"
)

const (
	lookEvery = time.Second
	// room is the free disk space, in bytes, that is required before the store is reopened.
	room = 1 << 20
)

// mend reopens the store after a write failure, such as a full disk, as soon as there is space again. NATS would
// otherwise disable the store permanently. Reopening loses no data. mend runs until the broker closes.
func (b *Broker) mend() {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	told := false
	for {
		select {
		case <-b.quit:
			return
		case <-tick.C:
		}
		b.watchKeys(time.Now())
		b.yieldLeadership()
		err := b.cannotStore()
		if err == nil {
			told = false
			continue
		}
		if !told {
			told = true
			b.opts.Logger.Error(err.Error())
		}
		if b.tryDisk() != nil {
			continue
		}
		if err := b.reopen(); err != nil {
			b.opts.Logger.Error("the store does not open again", "err", err)
			continue
		}
		b.opts.Logger.Info("the store takes writes again", "store", b.opts.StoreDir)
	}
}

// cannotStore returns the reason why the store rejects writes, or nil if it accepts them.
func (b *Broker) cannotStore() error {
	why := "its store is closed"
	if b.srv.JetStreamEnabled() {
		h := health(b.srv.Healthz)
		_, text, failed := strings.Cut(h.Error, "write error: ")
		if !failed {
			return nil
		}
		why = text
	}
	if strings.Contains(why, "no space left on device") {
		why = "disk full"
	}
	return fmt.Errorf("the broker cannot store: %s (%s)", why, b.opts.StoreDir)
}

// tryDisk tests for free disk space by writing and removing a file in the store folder.
func (b *Broker) tryDisk() error {
	name := filepath.Join(b.opts.StoreDir, "room")
	return errors.Join(writeSynced(name, make([]byte, room)), os.Remove(name))
}

func writeSynced(name string, data []byte) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}

func (b *Broker) reopen() error {
	if err := b.srv.ShutdownJetStream(); err != nil {
		return err
	}
	return b.srv.EnableJetStream(&server.JetStreamConfig{StoreDir: b.opts.StoreDir, SyncAlways: true, Strict: true, CompressOK: true,
		MaxMemory: maxStoreMemory, MaxStore: maxStoreDisk})
}

// answer subscribes to [comm.BrokerReady] and [comm.BrokerCount], and replies with the result of Ready and the
// cluster's size.
func (b *Broker) answer() error {
	nc, err := b.Connect(nats.Name("broker"))
	if err != nil {
		return err
	}
	b.own = nc
	_, err = nc.Subscribe(comm.BrokerReady, func(m *nats.Msg) {
		text := ""
		if err := b.Ready(); err != nil {
			text = err.Error()
		}
		m.Respond([]byte(text)) // the client may be gone
	})
	_, cerr := nc.Subscribe(comm.BrokerCount, func(m *nats.Msg) { m.Respond(fmt.Append(nil, max(1, b.opts.Cluster.Size))) })
	return errors.Join(err, cerr, b.answerReach(nc), nc.Flush())
}
