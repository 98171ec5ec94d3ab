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
	// room is what must fit on the disk before the store is opened again.
	room = 1 << 20
)

// mend looks after the store until the broker closes. The server gives a store up for
// good after the first write that fails, for example because the disk is full; once
// there is room again it is opened anew, which loses nothing.
func (b *Broker) mend() {
	defer close(b.mended)
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	told := false
	for {
		select {
		case <-b.quit:
			return
		case <-tick.C:
		}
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

// cannotStore says why the store takes no writes; nil if it does.
func (b *Broker) cannotStore() error {
	why := "its store is closed"
	if b.srv.JetStreamEnabled() {
		h := b.srv.Healthz(nil)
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

// tryDisk writes and removes a file where the store is.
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

// answer tells clients that ask on [comm.BrokerReady] what Ready says, and answers [comm.BrokerCount].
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
	return errors.Join(err, cerr, nc.Flush())
}
