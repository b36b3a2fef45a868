#!/usr/bin/env bash
# Practise failures on the cluster of `docker compose up`, while players deposit money. It needs Go, and a cluster on loopback:
#
#   deploy/drills/drill.sh crash      a node is killed and started again
#   deploy/drills/drill.sh silent     a machine stops answering and comes back
#   deploy/drills/drill.sh split      a node is cut off from the others (needs root and nft)
#   deploy/drills/drill.sh drain      a node is stopped gracefully and started again
#   deploy/drills/drill.sh upgrade    every node is replaced, one after the other
#   deploy/drills/drill.sh outage     a node cannot write to its disk (needs root)
#   deploy/drills/drill.sh powercut   all nodes are killed at once and started again
#   deploy/drills/drill.sh backup     a backup is taken, restored into a scratch directory, and served from there
#   deploy/drills/drill.sh all
#
# Each drill prints "right" or "WRONG" and why. Every account must be exact, and the cluster must be healthy again. In a drain and an
# upgrade no call may fail.
#
#   PLAYERS=1000                       each deposits once a second
#   HOLD=40                            seconds that a fault lasts; the alerts need 30 s
#   PROMETHEUS=http://127.0.0.1:9090   also check that a failure fires its alert, and that planned work fires none
set -euo pipefail
self=$(cd "$(dirname "$0")" && pwd)/drill.sh
cd "${self%/*}/../.."
players=${PLAYERS:-1000} hold=${HOLD:-40}

# fault BEGIN END [FLAG…] lets players play through a fault. gamed load undoes the fault also when it is interrupted.
fault() { "${load[@]}" --stages "$((hold + 3))s:$players" --fault "1s:$1; $((hold + 1))s:$2" "${@:3}"; }
crash() { fault "kill gamed-2" "start gamed-2"; }
silent() { "${load[@]}" --stages "$((hold + 3))s:$players" --fault "1s:stop gamed-2 ${hold}s"; }
split() { fault "split gamed-3|$(containers --format '{{.Label "com.docker.compose.service"}}' | grep -vx gamed-3 | paste -sd, -)" heal; }
drain() { fault "drain gamed-2" "start gamed-2" --max-errors 0%; }
upgrade() { during replace_nodes --max-errors 0%; }
outage() { during break_disk; }
powercut() { during cut_power; }
backup() { during try_backup --max-errors 0%; }

containers() { docker ps --filter "label=com.docker.compose.project=$project" --filter label=gamed.role=node "$@"; }
replace_nodes() { ./cluster.sh upgrade; }
cut_power() {
	local ids
	ids=$(containers --quiet) && sleep 3 && xargs docker kill <<<"$ids" && xargs docker start <<<"$ids"
}
# With a file size limit of 0 every write fails. The outage lasts until the others have taken the node out.
break_disk() (
	pid=$(docker inspect --format '{{.State.Pid}}' "$(containers --quiet --filter label=com.docker.compose.service=gamed-2)")
	limit() { setpriv --reuid "$(stat -c %u "/proc/$pid")" --regid "$(stat -c %g "/proc/$pid")" --clear-groups prlimit --pid "$pid" --fsize="$1:"; }
	reported() { [[ $(bin/gamed check 2>&1) == *"gamed-2 is unhealthy"* ]]; }
	trap 'limit unlimited' EXIT
	limit 0 && await 20 reported && limit unlimited || exit
	await 120 bin/gamed check # an unhealthy node gets partitions again only after a minute of probation
)
# The node that serves the backup has a cluster name and ports of its own, so it cannot meet the real cluster.
try_backup() (
	dir=$(mktemp -d)
	trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$dir"' EXIT
	sleep 3 && bin/gamed backup "$dir/backup" && bin/gamed restore "$dir/backup" --data-dir "$dir/data" || exit
	bin/gamed serve --cluster drill --data-dir "$dir/data" --{listen,mesh,gossip,admin}=127.0.0.1:0 >"$dir/ready" 2>/dev/null &
	await 20 grep -q '"admin"' "$dir/ready" || exit
	admin=$(grep -o '"admin":"[^"]*' "$dir/ready" | cut -d'"' -f4)
	# gamed load also logs in a player "first-…", who has no account.
	player=$(bin/gamed player list --cursor saver --limit 1 -o json | grep -o '"player": *"[^"]*' | cut -d'"' -f4)
	await 20 bin/gamed check --admin "$admin" && await 20 bin/gamed player state "$player" bank: --admin "$admin"
)

# during COMMAND [FLAG…] lets players play while a command runs.
during() {
	local status=0
	"${load[@]}" --stages "20m:$players" "${@:2}" &
	local pid=$!
	await 60 playing && "$1" && await 60 bin/gamed check || status=1
	kill $pid # gamed load then judges what has happened so far
	wait $pid || :
	grep -q '^verdict.*exact' "$report" && return $status
}
playing() { (($(bin/gamed cluster top -o json | grep -o '"connections":[0-9]*' | tail -n +2 | awk -F: '{n += $2} END {print n + 0}') >= players)); }

# await SECONDS COMMAND… repeats a command until it succeeds. If it never does, await prints what it said last.
await() {
	local end=$((SECONDS + $1)) said
	until said=$("${@:2}" 2>&1); do
		((SECONDS < end)) || { echo "waited $1 s for ${*:2}: $said"; return 1; }
		sleep 0.2
	done
}

# alerts QUERY prints the names of the alerts in its result. Only alerts about nodes count: a busy laptop may fire MessagesAreSlow.
firing='ALERTS{alertstate="firing",alertname=~"Node.*|Cluster.*|HalfTheClusterGone|NoCopies"}'
alerts() {
	curl --silent --show-error --fail --max-time 10 "$PROMETHEUS/api/v1/query" --data-urlencode "query=group by (alertname) ($1)" |
		{ grep -o '"alertname":"[^"]*"' || :; } | cut -d'"' -f4 | sort | paste -sd' ' -
}
well() { bin/gamed check && { [ -z "${PROMETHEUS:-}" ] || { now=$(alerts "$firing") && [ -z "$now" ]; }; }; }

wrong() { echo "WRONG  $name: $1"; sed 's/^/       /'; }

drill() {
	local name=$1 began want="" fired=""
	await 60 well || { well 2>&1 | wrong "the cluster is not healthy before the drill, or an alert fires"; return 1; }
	began=$SECONDS
	: >"$report"
	"$name" >>"$report" 2>&1 || { wrong "the load test failed" <"$report"; return 1; }
	await 60 well || { well 2>&1 | wrong "a minute later the cluster is not healthy, or an alert still fires"; return 1; }
	if [ -n "${PROMETHEUS:-}" ]; then
		fired=$(alerts "max_over_time($firing[$((SECONDS - began - 1))s])")
		case $name in
		crash | silent) want=NodeDown ;;
		split) want=NodeCutOff ;;
		outage | powercut) want=$fired ;; # which alerts about nodes fire depends on the timing
		esac
		if [[ $fired != *"$want"* || -z $want && -n $fired ]]; then
			wrong "alerts: ${fired:-none}; expected: ${want:-none}" <"$report"
			return 1
		fi
		fired="; alerts: ${fired:-none}"
	fi
	echo "right  $name: every account of $players players is exact, the cluster is healthy again ($((SECONDS - began)) s)$fired"
	sed -n 's/^calls */       calls: /p' "$report"
}

case ${1:-} in
crash | silent | split | drain | upgrade | outage | powercut | backup) drills=$1 ;;
all) drills="crash silent split drain upgrade outage powercut backup" ;;
*)
	sed -n '2,19s/^# \{0,1\}//p' "$self"
	exit 2
	;;
esac

# The proxy says which project this directory has started, and where its console is.
which_proxy=${COMPOSE_PROJECT_NAME:+=$COMPOSE_PROJECT_NAME}
read -r proxy project < <(docker ps --format '{{.ID}} {{.Label "com.docker.compose.project"}}' --filter label=com.docker.compose.service=proxy \
	--filter "label=com.docker.compose.project${which_proxy:-.working_dir=$PWD}") || {
	echo "no cluster is running: start one with docker compose up --detach" >&2
	exit 3
}
GAMED_SERVER=$(docker port "$proxy" 7303)
export GAMED_SERVER
load=(bin/gamed load bank --compose "$project" --players "$players")

make --silent build
report=$(mktemp)
trap 'rm -f "$report"' EXIT
failed=0
for d in $drills; do drill "$d" || failed=1; done
exit $failed
