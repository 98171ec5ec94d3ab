# Kills the processes whose environment has the variable $1, once the standard input ends. $2 is their grace in seconds.
mark=$1
trap "" HUP INT TERM
echo
read -r _

# start_of sets start to the time at which the process with the folder $1 was started.
start_of() {
	read -r stat <"$1/stat" || return
	set -- ${stat##*) }
	start=${20}
}

marked() {
	if ! start_of /proc/$$; then # macOS
		ps -xEww -o pid= -o command= | awk "/$mark=[1]/ { print \$1 }"
		return
	fi
	own=$start
	for folder in /proc/[0-9]*; do
		# A process that is older than this one cannot have the mark.
		if start_of "$folder" && [ "$start" -ge "$own" ]; then
			echo "$folder/environ"
		fi
	done | xargs grep -ls "$mark=1" | cut -d/ -f3
}

# Later rounds find the processes that were forked meanwhile.
for pause in "$2" 0 1; do
	[ -n "$(marked)" ] || exit
	sleep "$pause"
	kill -s KILL $(marked)
done
