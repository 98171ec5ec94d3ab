#!/bin/sh
# make.sh BIN: write readings.tar.gz with the programs in the folder BIN, as README.md says.
set -eu

here=$(cd "$(dirname "$0")" && pwd)
PATH=$(cd "$1" && pwd):$PATH
work=$(mktemp -d)
export TRIBUTARY_NATS=nats://127.0.0.1:${PORT:-14223}
processes=
trap 'kill $processes 2>/dev/null || :; rm -rf "$work"' EXIT
cd "$work"
mkdir store final
cd store
"${PYTHON:-python3}" "$here/tables.py"

# A job is named after its table and its reading. Its file does not name the reading.
jobs="flats-1 flats-2 queries-2 queries-3 wards-3 wards-4 shares-4 shares-5 flats-5 flats-6 flats-7 shares-7 marks-7"
for job in $jobs; do
	table=$(ls "${job%-*}".*)
	printf '%s\n' "name: $job" "model: {kind: softmax}" "steps: 8" "servers: 1" "workers: 1" \
		"optimizer: {rule: adam, hyper: {lr: 0.05}}" >"$job.yaml"
	if [ "$table" = queries.csv ]; then
		printf '%s\n' "objective: neural_ndcg" "data: {name: csv, path: $table, columns: {list: query, relevance: grade}}"
	else
		echo "data: {name: csv, path: $table}"
	fi >>"$job.yaml"
	(
		unset TRIBUTARY_NATS
		tributary up "$job.yaml" --plain --set "data.reading=${job#*-}" --set steps=4 --dir "$job"
		tributary up "$job.yaml" --plain --set "data.reading=${job#*-}" --dir "../whole/$job"
	)
	cp "../whole/$job/model.safetensors" "../final/$job.safetensors"
	if [ "$table" = shares.xlsx ]; then table=new-shares.xlsx; fi
	tributary predict "$job/model.safetensors" "$table" >"../final/$job.csv"
	rm -f "$job"/*.png "$job"/*.log "$job"/*.jsonl
done

# A cluster to which the same jobs were submitted.
tributary broker --port "${TRIBUTARY_NATS##*:}" --dir broker &
broker=$!
tributary serve --name ps-1 --dir ps-1 &
server=$!
processes="$broker $server"
until tributary nodes 2>/dev/null | grep -q alive; do sleep 0.2; done
for job in $jobs; do tributary submit "$job.yaml" --set "data.reading=${job#*-}"; done
kill $server && wait $server
kill $broker && wait $broker

cd ..
tar --owner=0 --group=0 --numeric-owner -czf "$here/readings.tar.gz" store final
