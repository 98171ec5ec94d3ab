#!/bin/sh
# make.sh CHECKOUT [five-machines]: make the stores of the version that is checked out there, as README.md says.
set -eu

here=$(cd "$(dirname "$0")" && pwd)
checkout=$(cd "$1" && pwd)
work=$(mktemp -d)
port=${PORT:-14222}
nats=nats://127.0.0.1:$port
broker=
servers=
launchers=
trap 'kill $launchers $servers $broker 2>/dev/null || :; rm -rf "$work"' EXIT

(cd "$checkout" && go build -o "$work/bin/" ./cmd/ps ./cmd/worker && go build -o "$work/bin/tensors" "$here/tensors/main.go")
PATH=$work/bin:$PATH
cp "$here"/jobs/* "$work"
cd "$work"
mkdir store final

has() { ps --help | grep -q "^  $1 "; }

# until_made N PATTERN waits until a job has reported as many steps or rounds, in files that may not exist yet.
until_made() {
	while [ "$(cat $2 2>/dev/null | wc -l)" -lt "$1" ]; do sleep 0.02; done
}

# slow PID lets a process run for a tenth of the time, so that its job can be stopped before the end.
slow() {
	while kill -STOP "$1" && sleep 0.09 && kill -CONT "$1"; do sleep 0.01; done 2>/dev/null &
}

export PYTHONPATH="$checkout/python" PYTHONDONTWRITEBYTECODE=1 TRIBUTARY_WORKER="$work/bin/worker"

# launch FOLDER COUNT I FLAGS... starts the launcher of machine I of a list, in a folder of its own.
launch() {
	run=store/$1 count=$2 i=$3
	shift 3
	mkdir -p "$run/m$i/runs/fit"
	if [ "$i" != 0 ]; then
		until_made 1 "$run/m0/runs/fit/keys/workers.creds"
		cp -Rp "$run/m0/runs/fit/keys" "$run/m$i/runs/fit"
	fi
	(cd "$run/m$i" && PAUSE_AT=13 exec ps run --python "${PYTHON:-python3}" --port "$port" \
		--machines "$(seq -s, -f '127.0.0.%g' "$count")" --host "127.0.0.$((i + 1))" "$@" ../../../fit.py) >>launchers.log 2>&1 &
	launchers="$launchers $!"
}

# end_launchers CONDITION... sends SIGTERM to the launchers once the condition holds.
end_launchers() {
	until "$@"; do
		kill -0 $launchers || { cat launchers.log && exit 1; }
		sleep 0.1
	done
	kill -TERM $launchers
	wait
	launchers=
}

paused() { [ "$(grep -c "pulled 13" launchers.log)" -ge "$1" ]; }

# machines COUNT makes a run on listed machines with a folder each, which SIGTERM stops at step 13.
machines() {
	ps run --python "${PYTHON:-python3}" --ranks "$1" --bundle 1 fit.py | grep '] result ' >final/fit.txt
	for n in $(seq 0 $(($1 - 1))); do launch machines "$1" "$n"; done
	end_launchers paused "$1"
	grep "stopped at step 13" launchers.log
}

# partial makes such a run on three machines, which starts without the second. That one meets the stopped run later.
partial() {
	: >launchers.log
	for n in 0 2; do launch partial 3 "$n" --min-machines 2 --wait 10s; done
	end_launchers paused 2
	grep "stopped at step 13" launchers.log
	for n in 0 1; do launch partial 3 "$n"; done
	end_launchers grep -qs '"step":13' store/partial/m1/runs/fit/machine-2/met-run.json
	test -f store/partial/m1/runs/fit/machine-2/met-run.json
}

if [ "${2:-}" = five-machines ]; then
	machines 5
	tar czf "$here/$2/$(basename "$checkout").tar.gz" store final
	exit
fi

# A run of ps up and one of ps simulate: to the end for its model, and stopped in the middle.
run() { # COMMAND JOB REPORT N
	ps "$1" "$2.yaml" --plain --dir "whole/$2"
	cp "whole/$2/model.safetensors" "final/$2.safetensors"
	ps "$1" "$2.yaml" --plain --dir "store/$2" &
	running=$!
	slow $running
	until_made "$4" "store/$2/$3"
	kill -INT $running
	wait $running || :
	grep -q '"state": *"stopped"' "store/$2/summary.json" || { echo "$2 ended before it was stopped: try again" >&2 && exit 1; }
}
run up up metrics.jsonl 150
if has simulate; then run simulate simulated rounds.jsonl 10; fi
if ps fields data.regression >/dev/null 2>&1; then
	awk 'BEGIN { print "x,y,amount"; for (i = 0; i < 300; i++) print i*37%71 "," i*53%101 "," i*37%71*3 + i*53%101/8 }' >store/amounts.csv
	run up amounts metrics.jsonl 150
fi

# The folders of a broker and of two servers, which had these jobs.
jobs="finished stopped tensors"
if has simulate; then jobs="$jobs rounds given"; fi
if ps fields replicas >/dev/null 2>&1; then
	jobs="$jobs backups private tables"
	(cd "$checkout" && go build -o "$work/bin/tables" "$here/tables/main.go")
fi
if has backup; then jobs="$jobs halfway"; fi
if ps fields bundle >/dev/null 2>&1; then
	jobs="$jobs bundled uneven secure"
	(cd "$checkout" && go build -o "$work/bin/uneven" "$here/uneven/main.go")
	awk 'BEGIN { print "x,y,side"; for (i = 0; i < 90; i++) print i*37%71 "," i*53%101 "," (i*37%71 < i*53%101 ? "up" : "down") }' >all.csv
	sed 's/^data:.*/data: all.csv/' secure.yaml >split.yaml
	ps data all.csv --split split.yaml -o store/sites
	(cd store/sites && for i in 0 1 2; do ps site-key "s$i"; done >roster.txt)
	sed 's|^data:.*|data: {name: local, schema: store/sites/schema.json}|' "$here/jobs/secure.yaml" >secure.yaml
	echo 'secure_sum: {roster: store/sites/roster.txt}' >>secure.yaml
fi
cp final/up.safetensors given.safetensors # what that job begins with
serve() { # FOLDER
	ps broker --dir "$1/broker" --port "$port" &
	broker=$!
	for i in 1 2; do
		ps serve --name "ps-$i" --dir "$1/ps-$i" --nats "$nats" &
		servers="$servers $!"
	done
}
cluster() { # FOLDER: in whole, all jobs go to their end
	serve "$1"
	for job in $jobs; do
		ps submit "$job.yaml" --nats "$nats"
		workers=
		for i in $([ "$job" != secure ] || echo 0) 1 2; do
			if [ "$job" = tensors ] || [ "$job" = tables ]; then
				"$job" "$nats" "$job" "worker-$i" &
			elif [ "$job" = halfway ]; then
				tables "$nats" "$job" "worker-$i" $([ "$1" = whole ] || echo halfway) &
			elif [ "$job" = uneven ]; then
				uneven "$nats" "$job" "worker-$i" $([ "$1" = whole ] || echo pause) >>paused &
			elif [ "$job" = secure ]; then
				worker run --job "$job" --name "s$i" --client "$i" --data "store/sites/client-$i.csv" \
					--key "store/sites/s$i.key" --roster store/sites/roster.txt --nats "$nats" &
			else
				worker run --job "$job" --name "worker-$i" --nats "$nats" &
			fi
			workers="$workers $!"
			case $1/$job in whole/* | */finished | */halfway | */uneven) ;; *) slow $! ;; esac
		done
		if [ "$1" = store ] && [ "$job" = uneven ]; then
			until_made 2 paused
			kill $workers
			ps stop "$job" --nats "$nats"
			ps status "$job" --nats "$nats" | grep "fastest rank" || { echo "$job has no uneven checkpoint" >&2 && exit 1; }
		elif [ "$1" = store ] && [ "$job" != finished ]; then
			until_made "$(case $job in rounds | private | secure) echo 3 ;; tables) echo 20 ;; halfway) echo 30 ;; *) echo 150 ;; esac)" "$1/ps-*/$job/metrics.jsonl"
			if [ "$job" = halfway ]; then sleep 3; fi # Its workers push the step that never completes.
			ps stop "$job" --nats "$nats" 2>&1 | grep -v "is finished" ||
				{ echo "$job ended before it was stopped: try again" >&2 && exit 1; }
		fi
		for w in $workers; do wait "$w" || :; done
		if [ "$1" = whole ]; then ps model "$job" --no-eval --nats "$nats" -o "final/$job.safetensors"; fi
	done
	if [ "$1" = store ] && has backup; then
		ps backup halfway --nats "$nats" -o store/halfway.tar
		grep -q '"ahead"' store/halfway.tar || { echo "halfway has no half-applied step" >&2 && exit 1; }
	fi
	for s in $servers $broker; do
		kill -TERM "$s"
		wait "$s" || :
	done
	broker=
	servers=
}
cluster whole
cluster store

# A cluster that is killed while a timed checkpoint waits for frozen workers.
killed() {
	cp final/tensors.safetensors final/timed.safetensors # The two jobs compute the same.
	serve store/killed
	ps submit timed.yaml --nats "$nats"
	workers=
	for i in 1 2; do
		tensors "$nats" timed "worker-$i" &
		workers="$workers $!"
	done
	until_made 150 "store/killed/ps-*/timed/metrics.jsonl"
	kill -STOP $workers
	sleep 6
	kill -KILL $broker $servers $workers
	wait
	broker=
	servers=
	if ps fields checkpoint.extra >/dev/null 2>&1; then return; fi # From then on, a timed checkpoint takes no decision.
	tail -qn 1 store/killed/ps-*/timed/decisions.jsonl | grep "checkpoint.after has passed" ||
		{ echo "timed was not killed during a timed checkpoint: try again" >&2 && exit 1; }
}

# The user's own clients: a simulation that is interrupted in round 7, and nodes that SIGTERM stops in round 25.
own() {
	python=${PYTHON:-python3}
	"$python" own.py simulate whole/clients | grep '^result ' >final/clients.txt
	PAUSE_AT=7 "$python" own.py simulate store/clients 2>&1 | grep KeyboardInterrupt
	ps run --python "$python" --dir whole/nodes own.py nodes | grep '] result ' >final/nodes.txt
	PAUSE_AT=25 ps run --python "$python" --dir store/nodes own.py nodes >nodes.log 2>&1 &
	launchers=$!
	until grep -q "round 25" nodes.log; do
		kill -0 $launchers || { cat nodes.log && exit 1; }
		sleep 0.1
	done
	kill -TERM $launchers
	wait
	launchers=
	grep "stopped at round 20" nodes.log
}

# A run of the script NAME.py, which SIGTERM stops at step 13.
script() { # NAME FLAGS...
	name=$1
	shift
	python=${PYTHON:-python3}
	ps run --python "$python" "$@" --dir "whole/$name" "$name.py" | grep '] result ' >"final/$name.txt"
	PAUSE_AT=13 ps run --python "$python" "$@" --dir "store/$name" "$name.py" >"$name.log" 2>&1 &
	launchers=$!
	until grep -q "pulled 13" "$name.log"; do
		kill -0 $launchers || { cat "$name.log" && exit 1; }
		sleep 0.1
	done
	kill -TERM $launchers
	wait
	launchers=
	grep "stopped at step 13" "$name.log"
}

if ps fields checkpoint.after >/dev/null 2>&1; then
	killed
	machines 3
fi
if ps run --help | grep -q -e --min-machines; then # since 0.10.0
	partial
	mkdir store/schemas
	for i in 0 1 2; do ps data "store/sites/client-$i.csv" -o "store/schemas/site-$i.json"; done
	ps data store/schemas/site-?.json -o final/combined.json
	"${PYTHON:-python3}" accountant.py whole/accountant | grep '^result ' >final/accountant.txt
	PAUSE_AT=2 "${PYTHON:-python3}" accountant.py store/accountant 2>&1 | grep KeyboardInterrupt
fi
if grep -qs run_nodes "$checkout/python/tributary/__init__.py"; then own; fi
if [ -f "$checkout/optim/external.go" ]; then script optimizer --ranks 2; fi
if ps fields bundle_parts >/dev/null 2>&1; then script narrow --ranks 8 --bundle 4; fi
if ps fields round_aggregate >/dev/null 2>&1; then script rounded --ranks 4; fi

find store -name '*.png' -exec rm {} +
tar czf "$here/$(basename "$checkout").tar.gz" store final
