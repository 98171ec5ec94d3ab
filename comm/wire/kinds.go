package wire

// Use is what a kind of message is for and which fields of the header it has: a row of
// docs/reference/messages.md. The fault simulation fails where something else is sent.
type Use struct {
	Name string
	Way  string // who sends it to whom
	// Fields are the keys of the fields that it may have, beside those that all messages of
	// its sender have.
	Fields string
	Says   string // what it means, and what the tail is
	Answer string // empty: none
}

// Uses are those of all kinds.
var Uses = [NumKinds]Use{
	Push: {"Push", "worker → shard", "rk st ph pv ro c cs e n x l ls cr rs ru",
		"Tail: one chunk of a contribution in one role", "Ack"},
	Ack: {"Ack", "shard → worker", "rk st c ro pt lv cd in er tx lo hi rt kn",
		"A push was accepted, or, with `er`, a push, Pull, Where or State was refused. A refusal has `cd` where the push exceeds it", ""},
	Pull: {"Pull", "worker → shard", "c pt st sq ro rk pb",
		"Asks for version `st` of a chunk (2⁶⁴−1: whatever there is). `ro` 255: what the encoding of `rk` had held back at the checkpoint `st` from which the job resumed. With `pb` it is a question: 1 about what was asked for before, 2 about what is broadcast", "Params; to a question Sent or Waiting; or Ack with a code"},
	Params: {"Params", "shard → worker, or to all workers", "c pt st sq e n cs cr ro rk",
		"`sq` is that of the pull, 0 when broadcast. Tail: numbers, float32 unless the job hands out rounded copies", ""},
	Waiting: {"Waiting", "shard → worker, shard → coordinator", "c st sq ra",
		"The chunk lacks ranks for step `st`. Tail: a bitmap of them, rank r at bit r mod 8 of byte r/8", ""},
	Where: {"Where", "worker → shard", "rk sq",
		"Which step does the shard still need of the rank?", "Here, or Ack with a code"},
	Here: {"Here", "shard → worker", "rk sq lo hi st",
		"`st` is the first step for which the shard lacks something of the rank", ""},
	Partial: {"Partial", "shard → shard", "to st ps n cr at ra d",
		"Tail: float64, or float32 if that holds all of them: a [piece](../protocol.md#sums-over-shards) of the sums of the sender's blocks in ascending order, or of the solution of an aggregation, which has `ra d`", ""},
	AskPartial: {"AskPartial", "shard → shard", "to st ps at pb",
		"The piece from `at` on is missing. `pb` 1: it may be under way", "Partial; SentPartial where it may be under way"},
	Join: {"Join", "worker → coordinator", "sq tx rp",
		"`sq` is the nonce of the process, not 0, `tx` its [versions](../protocol.md#versions)", "Welcome"},
	Welcome: {"Welcome", "coordinator → worker", "wk sq in kn er tx rt",
		"`tx` are the coordinator's versions. Tail: the job's record as JSON. With `er` it is a refusal, which `tx` explains; after `busy` ask again", ""},
	Beat: {"Beat", "worker → coordinator", "sq kn",
		"Heartbeat, every three times `timeouts.retry`, and more often from a process that has just joined: it gets a rank when it knows the decisions there were then. `sq` is the nonce", "none, or Welcome with `stale incarnation`: join again"},
	Leave: {"Leave", "worker → coordinator", "sq",
		"Nobody need wait for this process. `sq` is the nonce", ""},
	News: {"News", "coordinator → all, → one", "sq er tx",
		"Tail: the newest decision, number `sq`, or for a process that asked the [record](../protocol.md#the-authority) of all, as JSON. Without a tail it is a beacon, every 200 ms, and `tx` says why no checkpoint can be recorded. If decisions are not stored, shards take no further checkpoints; with `er` busy it is a server's disk, and they do", ""},
	AskNews: {"AskNews", "worker or shard → coordinator", "sq",
		"`sq` is the first decision wanted", "one News with the record of all, to the asker alone"},
	Report: {"Report", "shard → coordinator", "lo hi st ns kn rs n at er tx rk wk rt re",
		"`st` is `lo`. Tail: float64 losses of the steps from `at` on (shard 0 only). With `er tx` something went wrong: `job halted`, `not finite` (with `rk wk`), `gone`: the checkpoint to resume from is damaged, or `busy`: it is being read or, with `tx`, cannot be read now. `tx` alone says what the shard waits for, and with `rt` why the checkpoint cannot be written, which is tried again", ""},
	Ready: {"Ready", "shard → coordinator", "kn",
		"The owner holds nothing and waits for a timeline that lists its epoch", "a Begin decision"},
	Staged: {"Staged", "shard → coordinator", "rk st wk in pv x l",
		"The shard holds all of this contribution", "a Close decision"},
	Hold: {"Hold", "coordinator → shard", "st sq kn",
		"Promise not to close steps ≥ `st`; 2⁶⁴−1 withdraws. `sq` numbers the question: one that is not higher than the last changes nothing. A coordinator that knows fewer decisions than the shard was replaced, or asked before a stop was decided, and gets no answer", "Held, repeated while it binds"},
	Held: {"Held", "shard → coordinator", "sq st fr",
		"`sq` is the highest number heard of, `st` as asked or, when the question has a lower number, as promised. The promise is made when `fr` ≤ `st`", ""},
	Saved: {"Saved", "shard → coordinator", "st",
		"Its part of the checkpoint at `st` is on disk", "a Cut decision"},
	State: {"State", "worker → shard, shard → worker", "rk st n cr er sq",
		"Tail: the opaque state that the rank has before step `st`. With `n` there is no tail: the state is as before, of `n` bytes, with the CRC-32C `cr` and the CRC-32 `sq`; a shard that holds another sends AskState. `er` only in an answer", "to a worker's State only when it is refused: Ack"},
	AskState: {"AskState", "worker → shard, shard → worker", "rk st",
		"Asks for that state", "State"},
	Metric: {"Metric", "worker → coordinator", "st tx va",
		"`tx` is the name", ""},
	Bad: {"Bad", "worker → coordinator", "rk st er tx",
		"The contribution cannot be sent or is not finite; `tx` says where. The job halts", "News"},
	SentPartial: {"SentPartial", "shard → shard", "to st ps at",
		"The piece was sent before this message, which goes the same way", "AskPartial, if it was lost"},
	AskAddress: {"AskAddress", "worker → shard", "",
		"Where can the node be reached without the broker?", "Address"},
	Address: {"Address", "shard → worker", "tx",
		"`tx` is HOST:PORT and name of the node's [direct endpoint](../protocol.md#without-a-broker), or nothing. Tail: access token", ""},
	Sent: {"Sent", "shard → worker, or to all workers", "c pt st sq",
		"Version `st` of the chunk was sent before this message, which goes the same way", "Pull, if it was lost"},
	AskPush: {"AskPush", "worker → shard", "rk st sq",
		"How much of this contribution has arrived?", "Arrived, or Ack with a code"},
	Arrived: {"Arrived", "shard → worker", "rk st sq",
		"Tail: two bitmaps, chunk i of the shard at bit i mod 8 of byte i/8: chunks that are there, and chunks that are applied", ""},
	Alive: {"Alive", "shard → coordinator", "ns",
		"Heartbeat, every 500 ms, with the time spent on the work at hand", ""},
	Awaited: {"Awaited", "shard → coordinator", "n",
		"Tail: float64 pairs of a rank and the share of the last ten seconds in which only its worker was missing, at most 8, the latest first. Every second, until nobody is late", ""},
	Call: {"Call", "worker → coordinator, coordinator → all, → one", "st ru",
		"In a job with [fragments](../protocol.md#rounds-of-fragments): `st` rounds are called. A learner repeats it every five times `timeouts.retry`, with its [`Pace`](../../protocol/pace.go) as float64 in the tail", "Call, if it is new or the learner is behind"},
	Journal: {"Journal", "worker → shard", "st pv ru c cr",
		"The last part of a learner's update, for shard 0; `c` is the number of chunks. Tail: an [`Offer`](../../ledger/update.go) as JSON", "Kept, or Ack with a code"},
	Kept: {"Kept", "shard → worker", "st ru c",
		"The shard keeps this part of a learner's update until round `st` closes", ""},
	Offered: {"Offered", "shard → coordinator", "st wk ru cr er tx",
		"The shard holds all of a learner's update for the open round. Tail, from shard 0: its Journal. With `er tx` the update is invalid", "a Close decision"},
	AskCommit: {"AskCommit", "worker → shard", "c st",
		"Asks for the difference that makes version `st` of a chunk of the shared copy; 0: for its newest values", "Commit, when the version exists; or Ack with a code"},
	Commit: {"Commit", "shard → worker", "c st e cr",
		"Tail: in float32 the values of version `st`, in another encoding its difference from the version before", ""},
	Echo: {"Echo", "worker → shard, shard → worker", "sq",
		"What a learner sent before it, and has no answer to when it returns, is sent again", "Echo"},
}

// Common are the keys of fields that all messages of a sender have: of a worker, a shard,
// and the coordinator.
var Common = struct{ Worker, Shard, Coordinator string }{"k j wk in tl vw sh ep", "k j tl vw sh ep", "k j tl vw"}
