package faults

import "reflect"

// Counts holds statistics of the events in a schedule.
type Counts struct {
	Events         uint64 `json:"events"`
	Messages       uint64 `json:"messages"`
	Tensors        uint64 `json:"tensors"`      // bytes of parameters and contributions sent
	StatePieces    uint64 `json:"state_pieces"` // pieces of states sent, in both directions
	SlowSends      uint64 `json:"slow_sends"`
	Lost           uint64 `json:"lost"`
	Repeated       uint64 `json:"repeated"`
	Stale          uint64 `json:"stale"`         // messages that arrived again, seconds later
	InPlace        uint64 `json:"in_place"`      // chunks of parameters that were received directly into the worker's memory
	CutShort       uint64 `json:"cut_short"`     // chunks in InPlace whose connection was lost midway
	Damaged        uint64 `json:"damaged"`       // chunks in InPlace that arrived damaged
	LeftLate       uint64 `json:"left_late"`     // pushes that were read from the worker's memory only after a delay
	Confirmations  uint64 `json:"confirmations"` // messages that confirmed previews
	Partitions     uint64 `json:"partitions"`
	Pauses         uint64 `json:"pauses"`
	WorkerCrashes  uint64 `json:"worker_crashes"`
	StepTimeouts   uint64 `json:"step_timeouts"`
	SiteHalts      uint64 `json:"site_halts"` // halts because a site kept failing
	Leaves         uint64 `json:"leaves"`
	Replaced       uint64 `json:"replaced"` // a second process took a live worker's name
	Silences       uint64 `json:"silences"` // periods in which a broker delivered nothing but kept its connections open
	ServerCrashes  uint64 `json:"server_crashes"`
	Deposed        uint64 `json:"deposed"` // server processes that kept running after a new one replaced them
	CoordRestarts  uint64 `json:"coord_restarts"`
	Leads          uint64 `json:"leads"`      // coordinators that took over on another server
	Copies         uint64 `json:"copies"`     // checkpoint files that a server fetched
	BadCopies      uint64 `json:"bad_copies"` // fetched checkpoint files that were refused as damaged
	Left           uint64 `json:"left"`       // servers that left gracefully
	Wiped          uint64 `json:"wiped"`      // servers' data folders that were lost
	Moved          uint64 `json:"moved"`      // planned moves of shards to other servers
	TakenOver      uint64 `json:"taken_over"` // rollbacks that gave shards to other servers
	Resharded      uint64 `json:"resharded"`  // timelines that began with another number of shards
	Failovers      uint64 `json:"failovers"`  // decisions that removed a failed server without a rollback
	Stalled        uint64 `json:"stalled"`    // decisions that removed backups which had stopped acknowledging
	Repairs        uint64 `json:"repairs"`    // moves and handovers that gave shards new backups after losing a replica
	BothLost       uint64 `json:"both_lost"`  // rollbacks that were proposed because a shard had no replica left
	Compared       uint64 `json:"compared"`   // inputs for which a primary and its backup had the same outputs
	HeldBack       uint64 `json:"held_back"`  // messages that waited for room in a primary's queue
	BadFrames      uint64 `json:"bad_frames"` // damaged frames in replication streams
	TornCuts       uint64 `json:"torn_cuts"`
	RottenCuts     uint64 `json:"rotten_cuts"`
	Awaited        uint64 `json:"awaited"`      // checkpoints that could not be read because the disk was unavailable
	Unsaved        uint64 `json:"unsaved"`      // checkpoints that could not be written to an unavailable disk
	Batches        uint64 `json:"batches"`      // batches written to a checkpoint file, except each file's last
	LostBatches    uint64 `json:"lost_batches"` // checkpoint files that were discarded after some batches
	GivenUp        uint64 `json:"given_up"`     // jobs that halted because all kept checkpoints were damaged, and were resumed
	AmbiguousCAS   uint64 `json:"ambiguous_cas"`
	Unstored       uint64 `json:"unstored"`      // writes that the store refused
	Restored       uint64 `json:"restored"`      // jobs that were restored after the store was lost
	WentBack       uint64 `json:"went_back"`     // times that the store was replaced by an older backup
	Unheard        uint64 `json:"unheard"`       // messages with decisions that were lost
	Detours        uint64 `json:"detours"`       // tensors sent through the broker for lack of a direct connection
	LostRelayed    uint64 `json:"lost_relayed"`  // messages of large nodes whose recipient did not reach their relay
	LateMoves      uint64 `json:"late_moves"`    // workers that were ended while large nodes pushed
	OldJobs        uint64 `json:"old_jobs"`      // jobs that started with a history of 100,000 decisions
	StaleWorkers   uint64 `json:"stale_workers"` // workers of a deleted job with the same name
	Views          uint64 `json:"views"`
	Timelines      uint64 `json:"timelines"`
	Rounds         uint64 `json:"rounds"`    // rounds that were opened
	Voids          uint64 `json:"voids"`     // rounds that ended without a step
	Late           uint64 `json:"late"`      // stragglers that stayed invited from an earlier round
	Steered        uint64 `json:"steered"`   // decisions that recorded an answer of the steering process
	Removed        uint64 `json:"removed"`   // sites that an operator removed
	Retrained      uint64 `json:"retrained"` // updates that a site delivered after failures
	Twins          uint64 `json:"twins"`     // checkpoints that were compared with an independent recomputation
	Cuts           uint64 `json:"cuts"`
	PowerCuts      uint64 `json:"power_cuts"` // of two servers together
	FellBack       uint64 `json:"fell_back"`  // timelines that started from the fallback of a lost checkpoint
	TimedCuts      uint64 `json:"timed_cuts"` // checkpoints at a step that the coordinator named
	ExtraCuts      uint64 `json:"extra_cuts"`
	Stops          uint64 `json:"stops"`
	Resumed        uint64 `json:"resumed"`
	Ahead          uint64 `json:"ahead"`         // chunks saved at a later version than their checkpoint's step
	Uneven         uint64 `json:"uneven"`        // saves at an asynchronous job's stop in place
	StatesHanded   uint64 `json:"states_handed"` // ranks that moved to another worker with their state
	Evaluated      uint64 `json:"evaluated"`     // reads of the parameters for evaluation
	RowsRead       uint64 `json:"rows_read"`     // embedding rows that workers read and that were checked
	OldRowsRead    uint64 `json:"old_rows_read"` // rows in RowsRead that were read at an older version than the newest
	RowsSaved      uint64 `json:"rows_saved"`    // rows in checkpoints that were checked
	Abandoned      uint64 `json:"abandoned"`     // embedding lookups that ended with client.ErrNotMine
	TablesFull     uint64 `json:"tables_full"`   // stops because the tables were full
	Followed       uint64 `json:"followed"`      // chunks whose values at a follower were checked
	Audited        uint64 `json:"audited"`       // commits, acknowledgements and parameter messages checked
	Weighed        uint64 `json:"weighed"`       // checks of aggregation weights that one shard computed for all
	AckedApplied   uint64 `json:"acked_applied"`
	Flushed        uint64 `json:"flushed"` // contributions that a flush confirmed to be in the model
	NotFlushed     uint64 `json:"not_flushed"`
	ClosesReplayed uint64 `json:"closes_replayed"` // commits of steps that an earlier timeline had already committed

	OptimizersLoaded uint64 `json:"optimizers_loaded"` // states that a worker has assembled from the shares of all ranks
	WrongCopies      uint64 `json:"wrong_copies"`      // deviations in the workers' copies of rank 0's result and of other ranks' shares
	Matched          uint64 `json:"matched"`           // notices that have replaced a chunk of parameters
	ValuesAsked      uint64 `json:"values_asked"`      // requests for the values of a claim

	Aggregates    uint64 `json:"aggregates"`     // aggregates that primaries have sent in place of the ranks' values, after their first
	ReadLocally   uint64 `json:"read_locally"`   // messages that backups have sent to the workers on their machines
	StrikesBefore uint64 `json:"strikes_before"` // crashes of a replica before an aggregate
	StrikesDuring uint64 `json:"strikes_during"`
	StrikesAfter  uint64 `json:"strikes_after"`
	StrikesOfBoth uint64 `json:"strikes_of_both"` // crashes of a primary after that of a worker whose values it may have withheld

	Handovers       uint64 `json:"handovers"`
	HandoverStrikes uint64 `json:"handover_strikes"` // faults that were aimed at a stage of a handover
}

func (c *Counts) add(o *Counts) {
	sum, more := reflect.ValueOf(c).Elem(), reflect.ValueOf(o).Elem()
	for i := range sum.NumField() {
		sum.Field(i).SetUint(sum.Field(i).Uint() + more.Field(i).Uint())
	}
}
