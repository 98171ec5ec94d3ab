#!/bin/sh
# Prints the instructions of one step of the built-in job in the checkout TREE, counted by valgrind. The job runs in
# virtual time and without a broker or garbage collection, so the count hardly depends on other work on the machine. The
# difference of two runs leaves out the start and the end.
set -eu
tree=$(cd "${1:?usage: instructions.sh TREE}" && pwd -P)
test=$(cd "$(dirname "$0")/../../../.." && pwd -P)/sim/local/steps_test.go
command -v valgrind >/dev/null || { echo "NOT RUN: counting instructions needs valgrind"; exit 0; }
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

# Another checkout runs this checkout's test.
printf '{"Replace": {"%s": "%s"}}' "$tree/sim/local/steps_test.go" "$test" >"$dir/overlay.json"
(cd "$tree" && CGO_ENABLED=0 "${GO:-go}" test -trimpath -vet=off -overlay "$dir/overlay.json" -c -o "$dir/test" ./sim/local)

count() {
	GOMAXPROCS=1 GOGC=off GODEBUG=asyncpreemptoff=1 valgrind --tool=cachegrind --cache-sim=no --fair-sched=yes \
		--cachegrind-out-file="$dir/$1.out" "$dir/test" -test.run TestBuiltInJobInVirtualTime -steps "$1" >"$dir/log" 2>&1 ||
		{ cat "$dir/log" >&2; exit 1; }
	sed -n 's/^summary: //p' "$dir/$1.out"
}

short=$(count 10)
long=$(count 110)
echo "$(((long - short) / 100)) instructions per step of the built-in job"
