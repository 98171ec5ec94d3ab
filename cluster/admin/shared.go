package admin

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"tributary/cluster/authority"
	"tributary/internal/core/ledger"
	"tributary/internal/server/ctl"
	"tributary/internal/server/store"
	"tributary/job"
)

// Servers use these names too, so they are declared in packages that do not depend on package job.

// Decided is [store.Decided].
type Decided = store.Decided

// ReadDecided calls [store.ReadDecided].
func ReadDecided(ctx context.Context, a authority.Authority, job string, first ledger.State) (*Decided, error) {
	return store.ReadDecided(ctx, a, job, first)
}

// LostKey calls [store.LostKey].
func LostKey(job string) string {
	return store.LostKey(job)
}

// LostJob is [store.LostJob].
type LostJob = store.LostJob

// LostError is [store.LostError].
type LostError = store.LostError

// HaltOutdated calls [store.HaltOutdated].
func HaltOutdated(ctx context.Context, a authority.Authority, entry authority.Entry, decided *Decided, why LostJob) error {
	return store.HaltOutdated(ctx, a, entry, decided, why)
}

// RaiseTokens calls [store.RaiseTokens].
func RaiseTokens(ctx context.Context, a authority.Authority, floor uint64) error {
	return store.RaiseTokens(ctx, a, floor)
}

// NodePrefix is [store.NodePrefix].
const NodePrefix = store.NodePrefix

// JobPrefix is [store.JobPrefix].
const JobPrefix = store.JobPrefix

// JobKey calls [store.JobKey].
func JobKey(job string) string {
	return store.JobKey(job)
}

// RecordKey calls [store.RecordKey].
func RecordKey(job string) string {
	return store.RecordKey(job)
}

// WorkerKey calls [store.WorkerKey].
func WorkerKey(job, worker string) string {
	return store.WorkerKey(job, worker)
}

// HistoryKey calls [store.HistoryKey].
func HistoryKey(job string) string {
	return store.HistoryKey(job)
}

// DeletedPrefix is [store.DeletedPrefix].
const DeletedPrefix = store.DeletedPrefix

// DeletedSubmissions calls [store.DeletedSubmissions].
func DeletedSubmissions(tombstone []byte) (ids []job.SubmissionID) {
	return store.DeletedSubmissions(tombstone)
}

// Lease is [store.Lease].
type Lease = store.Lease

// Server is [store.Server].
type Server = store.Server

// Servers calls [store.Servers].
func Servers(ctx context.Context, a authority.Authority) ([]Server, error) {
	return store.Servers(ctx, a)
}

// Nodes calls [store.Nodes].
func Nodes(ctx context.Context, a authority.Authority) ([]string, error) {
	return store.Nodes(ctx, a)
}

// Subject calls [ctl.Subject].
func Subject(node string) string {
	return ctl.Subject(node)
}

// Refusal is [ctl.Refusal].
type Refusal = ctl.Refusal

// Ask calls [ctl.Ask].
func Ask(ctx context.Context, nc *nats.Conn, node, what string, req []byte, out any) error {
	return ctl.Ask(ctx, nc, node, what, req, out)
}

// NATSRequester calls [ctl.NATSRequester].
func NATSRequester(nc *nats.Conn) Requester {
	return ctl.NATSRequester(nc)
}

// Sleep calls [ctl.Sleep].
func Sleep(ctx context.Context, d time.Duration) bool {
	return ctl.Sleep(ctx, d)
}

// NotHere is [ctl.NotHere].
const NotHere = ctl.NotHere

// WhereSubject is [ctl.WhereSubject].
const WhereSubject = ctl.WhereSubject

// WakeSubject is [ctl.WakeSubject].
const WakeSubject = ctl.WakeSubject

// Where is [ctl.Where].
type Where = ctl.Where

// Drained is [ctl.Drained].
type Drained = ctl.Drained

// Requester is [ctl.Requester].
type Requester = ctl.Requester

// PartRequest is [ctl.PartRequest].
type PartRequest = ctl.PartRequest

// PartSums is [ctl.PartSums].
type PartSums = ctl.PartSums

// PartSealed is [ctl.PartSealed].
type PartSealed = ctl.PartSealed

// MaxSums is [ctl.MaxSums].
const MaxSums = ctl.MaxSums

// AskPart calls [ctl.AskPart].
func AskPart(ctx context.Context, ask Requester, node, what string, q PartRequest, data []byte, out any) error {
	return ctl.AskPart(ctx, ask, node, what, q, data, out)
}

// OrphanRequest is [ctl.OrphanRequest].
type OrphanRequest = ctl.OrphanRequest

// Orphan is [ctl.Orphan].
type Orphan = ctl.Orphan

// TokenOffset calls [store.TokenOffset].
func TokenOffset(ctx context.Context, a authority.Authority) (uint64, error) {
	return store.TokenOffset(ctx, a)
}
