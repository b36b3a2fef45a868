#!/usr/bin/env bash
# Replaces the nodes of `make up` by new containers of the present image and settings, one after the other. `make upgrade` builds the image
# and runs this. It stops when the cluster does not become well, so a bad version takes down one node only.
set -euo pipefail
cd "$(dirname "$0")"
export COMPOSE_PROJECT_NAME=${COMPOSE_PROJECT_NAME:-deploy} GAMED_SERVER=127.0.0.1:${GAMED_ADMIN_PORT_1:-7401}

containers() { docker ps --quiet --filter "label=com.docker.compose.project=$COMPOSE_PROJECT_NAME" --filter "label=com.docker.compose.service=$1"; }
more=$(containers more)
scale=$(($(wc -w <<<"$more")))

# well waits until all nodes are members and nothing is wrong. Without the count, a node that left in order and never came back would pass.
well() {
	local end=$((SECONDS + 120)) verdict
	until verdict=$(../bin/gamed check 2>&1) && [[ $verdict == *" $((3 + scale)) nodes"* ]]; do
		if ((SECONDS > end)); then
			echo "upgrade stopped: no healthy cluster of $((3 + scale)) nodes within two minutes. gamed check says: $verdict" >&2
			exit 1
		fi
		sleep 0.2
	done
}

well
for node in gamed-1 gamed-2 gamed-3; do
	docker-compose up --detach --no-deps --force-recreate "$node"
	well
	echo "$node is up to date"
done
for id in $more; do # docker-compose would replace all containers of a service at the same time
	docker stop -t 70 "$id" >/dev/null
	docker rm --volumes "$id" >/dev/null
	docker-compose --profile more up --detach --no-deps --no-recreate --scale "more=$scale" more
	well
	echo "$id is replaced"
done
