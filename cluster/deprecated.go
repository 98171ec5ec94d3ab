package cluster

import (
	"tributary/cluster/admin"
	"tributary/cluster/node/metrics"
)

// Deprecated: these are in packages admin and metrics.
var (
	Able           = admin.Able
	Amend          = admin.Amend
	Anew           = admin.Anew
	Ask            = admin.Ask
	CheckFirst     = admin.CheckFirst
	ErrExists      = admin.ErrExists
	ErrMemory      = admin.ErrMemory
	ErrNoJob       = admin.ErrNoJob
	ErrTooFewNodes = admin.ErrTooFewNodes
	ErrVersion     = admin.ErrVersion
	GoOn           = admin.GoOn
	HistoryOf      = admin.HistoryOf
	Job            = admin.Job
	Jobs           = admin.Jobs
	Nodes          = admin.Nodes
	Over           = admin.Over
	Resume         = admin.Resume
	StatusOf       = admin.StatusOf
	Submit         = admin.Submit
	SubmitFrom     = admin.SubmitFrom
	Values         = admin.Values
	Begin          = admin.StoreInitial
	Bounds         = metrics.Bounds
)

// Deprecated: these are in packages admin and metrics.
type (
	Asker   = admin.Asker
	Fate    = admin.Fate
	First   = admin.First
	Look    = admin.Look
	Clients = metrics.Clients
	Times   = metrics.Times
)

// Deprecated: these are in packages admin and metrics.
const MadeLonger, MetricsFile, DecisionsFile = admin.MadeLonger, metrics.MetricsFile, metrics.DecisionsFile
