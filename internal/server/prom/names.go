package prom

import "github.com/prometheus/client_golang/prometheus"

// Metric describes one metric that is exported to Prometheus.
type Metric struct {
	Name   string // with its prefix
	Type   string // gauge, counter or histogram
	Labels []string
	Help   string

	desc  *prometheus.Desc
	value prometheus.ValueType
}

// All lists the exported metrics, in the order of docs/reference/metrics.md.
var All []*Metric

// Label is the name of the label that holds a job's name. Prometheus reserves `job` for itself.
const Label = "job_name"

// Outcomes are the values of the outcome label, which says what happened to a client that was sampled for a round.
var Outcomes = []string{"counted", "dropped", "refused"}

func metric(name, kind, help string, labels ...string) *Metric {
	m := &Metric{Name: "tributary_" + name, Type: kind, Labels: labels, Help: help, value: prometheus.GaugeValue}
	if kind == "counter" {
		m.value = prometheus.CounterValue
	}
	m.desc = prometheus.NewDesc(m.Name, help, labels, nil)
	All = append(All, m)
	return m
}

var (
	state          = metric("job_state", "gauge", "1 for the current state of the job, 0 for the others: waiting, running, stopping, stopped, finished, halted.", Label, "state")
	step           = metric("job_step", "gauge", "Updates that every shard has applied.", Label)
	steps          = metric("job_steps_planned", "gauge", "Length of the job in updates.", Label)
	checkpointStep = metric("job_checkpoint_step", "gauge", "Updates in the latest checkpoint.", Label)
	made           = metric("job_steps_total", "counter", "Updates applied; repeated ones count again after a rollback.", Label)
	loss           = metric("job_loss", "gauge", "Training loss of the latest update.", Label)
	accuracy       = metric("job_accuracy_ratio", "gauge", "Latest test accuracy, 0 to 1.", Label)
	measured       = metric("job_measure", "gauge", "Latest value of what the job reports of its model, such as accuracy, test_loss or reward.", Label, "measure")
	waiting        = metric("job_waiting_seconds", "gauge", "How long the job has been blocked on a worker, server, coordinator, broker, checkpoint, steering process, or its start; 0: not blocked on it.", Label, "kind")
	workers        = metric("job_workers", "gauge", "Workers of the job, alive or lost.", Label, "state")
	vanished       = metric("job_vanished_workers", "gauge", "Workers that were lost without leaving in the last five minutes, and are not replaced.", Label)
	unrecorded     = metric("job_checkpoints_blocked", "gauge", "1 while no checkpoint can be recorded, for example because a disk or the broker's store is full.", Label)
	rollbacks      = metric("job_rollbacks_total", "counter", "Rollbacks to a checkpoint after a server restarted.", Label)
	moves          = metric("job_rank_moves_total", "counter", "Ranks reassigned from one worker to another.", Label)

	absentMachines = metric("run_absent_machines", "gauge", "Machines of the list that this launcher does not hear.")
	neededMachines = metric("job_needed_machines", "gauge", "Absent machines that have stalled the job; 0 while it can continue. Only launchers export it.", Label)

	embeddingRows  = metric("job_embedding_rows", "gauge", "Rows of an embedding table, without expired ones: the first 16 tables by name, and (other) for the rest.", Label, "table")
	embeddingBytes = metric("job_embedding_bytes", "gauge", "Memory of the rows of all embedding tables.", Label)
	embeddingLimit = metric("job_embedding_limit_bytes", "gauge", "The job's embedding_memory.", Label)
	embeddingUsed  = metric("job_embedding_used_ratio", "gauge", "How full the fullest chunk's share of embedding_memory is. The status warns from 0.8 on, and the job halts above 1.", Label)

	awaited         = metric("rank_awaited_seconds_total", "counter", "Time in which all other ranks were ready and only this one was missing: ranks 0 to 63, other for the rest.", Label, "rank")
	pushes          = metric("pushes_total", "counter", "Chunks of gradients received by the shards of this server: applied, duplicate, refused.", Label, "result")
	received        = metric("received_bytes_total", "counter", "Bytes received by this process, for all jobs.")
	sent            = metric("sent_bytes_total", "counter", "Bytes sent by this process, for all jobs.")
	savedReceived   = metric("saved_received_bytes_total", "counter", "Further bytes that this process would have received without lossless coding.")
	savedSent       = metric("saved_sent_bytes_total", "counter", "Further bytes that this process would have sent without lossless coding.")
	dropped         = metric("dropped_messages_total", "counter", "Messages dropped because this process was too slow; they are requested again.")
	checkpointWrite = metric("checkpoint_write_seconds", "histogram", "Time to write one shard's part of a checkpoint.", Label)
	previewedChunks = metric("previewed_chunks_total", "counter", "Chunks that the shards of this server sent before the gradient's norm was known.", Label)
	confirmedChunks = metric("confirmed_chunks_total", "counter", "Previewed chunks that were right, and were not sent again.", Label)
	deltaBytes      = metric("delta_log_bytes", "gauge", "Memory of the deltas that the shards and second replicas of this server keep for followers, in a job with publish.", Label)
	certificateDays = metric("broker_certificate_days_left", "gauge", "Days until the certificate of this broker expires, if it has --keys. No client can connect afterward.")

	failovers     = metric("job_failovers_total", "counter", "Failovers: second replicas were promoted or removed, and the job continued without a rollback.", Label)
	handovers     = metric("job_handovers_total", "counter", "Handovers: shards got new replicas between two steps, without a move.", Label)
	lastFailover  = metric("job_last_failover_seconds", "gauge", "Duration of the latest failover, from the server's last message. The cause is silent, restarted, stalled, unfit or exiting.", Label, "cause")
	withoutBackup = metric("job_shards_without_backup", "gauge", "Shards that have no second replica, in a job with replicas: 2.", Label)
	backupShards  = metric("backup_shards", "gauge", "Second replicas of shards that run on this server.", Label)
	streamBytes   = metric("stream_bytes_total", "counter", "Bytes of the inputs that the primaries on this server have sent, and that its second replicas have accepted.", Label)
	streamErrors  = metric("stream_errors_total", "counter", "Messages between the replicas on this server and their peers: refused (wrong sender or epoch), damaged (wrong checksum or length), resent.", Label, "kind")

	round        = metric("round_seconds", "histogram", "Duration of the rounds of a federated job.", Label)
	roundClients = metric("round_clients_total", "counter", "Clients invited to rounds: counted, dropped (too late), refused (nothing that could count).", Label, "outcome")
)
