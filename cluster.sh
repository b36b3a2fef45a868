#!/usr/bin/env bash
# Operates the cluster of compose.yaml. It needs only Docker and Compose.
set -euo pipefail

usage() {
	cat <<'END'
Usage: ./cluster.sh COMMAND

  check [--limits]            check the cluster's health. Any other command of the server works too: node list, player show NAME
  scale 5|3                   add two nodes, or move their state to the others and remove them
  upgrade [IMAGE]             build this directory, or take IMAGE, and replace one node after the other. If a node fails, all roll back
  rollback                    go back to the image before the last upgrade, also after an interrupted one
  restart                     start the nodes that do not run, then replace one after the other with the settings of .env and compose.yaml
  backup FILE|-               write all accounts and rooms to a file, or to standard output
  restore [--replace] FILE|-  start a new cluster from a backup. --replace asks, saves the current state here, and deletes it.
                              --replace --yes does not ask
  renew [FILE|-]              renew the certificates of the cluster's CA now, and the CA if it expires within a year. Or install the
                              certificate for players in FILE, with its chain and key
  secret NAME                 print admin.token, operator.token, viewer.token, backup.token or ca.pem
  export-secrets [FILE]       write all keys and tokens as a tar archive, to FILE or standard output
  import-secrets [--replace]  read them from standard input: on a new machine, or after the volume "secrets" was lost. It replaces no key
                              of a cluster that has state. --replace does, and first saves the current keys here
  recover-secrets             go on with the nodes' copies, if the volume "secrets" was lost and you have no archive

WAIT_SECONDS (600) is how long a node may take to become ready.
END
}

root=$(cd "$(dirname "$0")" && pwd)
wait_seconds=${WAIT_SECONDS:-600}
spool=
lock=
trap 'rm -f "$spool" "$lock"' EXIT

say() { echo "$*" >&2; }

fail() {
	say "cluster.sh: $*"
	exit 1
}

usage_error() {
	say "cluster.sh: $*; see ./cluster.sh --help"
	exit 2
}

# take_lock keeps two runs from changing the cluster at once. Each could stop a node, and together they would stop the majority.
take_lock() {
	local file=$root/.cluster${COMPOSE_PROJECT_NAME:+-$COMPOSE_PROJECT_NAME}.lock
	if ! (set -o noclobber && echo "$1, process $$" >"$file") 2>/dev/null; then
		[ -e "$file" ] || fail "cannot create $file"
		fail "another run is changing the cluster ($(<"$file")). If that process no longer exists, delete $file"
	fi
	lock=$file
}

if docker compose version >/dev/null 2>&1; then
	compose_command=(docker compose)
else
	compose_command=(docker-compose)
fi

compose() { (cd "$root" && "${compose_command[@]}" "$@"); }

# run_service FLAG… SERVICE ARGUMENT… runs a new container of a service, and keeps Compose from reporting its creation.
# It uses a variable, because older versions of Compose reject the flag --progress.
run_service() { COMPOSE_PROGRESS=quiet compose run --rm --no-deps "$@"; }

# run_once is run_service without a terminal. Its input and output are those of the caller, byte for byte.
run_once() { run_service -T "$@"; }

inspect() { docker inspect --format "$1" "$2"; }

image_id() { docker image inspect --format '{{.Id}}' "$1" 2>/dev/null; }

# read_image SERVICE reads the output of "compose config".
read_image() { tr -d "\"'" | sed -n "/^  $1:/,/^    image:/s/^    image: //p"; }

# read_project sets project, image and bind. Compose 1.29 does not print the project's name, so that is read from a container.
read_project() {
	local id config
	id=$(compose ps --all --quiet init | sed -n 1p)
	if [ -z "$id" ]; then
		# The file .env may come from another machine, whose helpers had an image of their own.
		image_id "$(compose config | read_image init)" >/dev/null || write_setting GAMED_HELPER_SUFFIX
		compose up --no-start --no-deps init >&2
		id=$(compose ps --all --quiet init | sed -n 1p)
	fi
	project=$(inspect '{{index .Config.Labels "com.docker.compose.project"}}' "$id")
	init_container=$id

	config=$(compose config | tr -d "\"'")
	image=$(read_image gamed-1 <<<"$config")
	bind=$(sed -n 's/^ *gamed\.bind: //p' <<<"$config" | sort -u)
}

# containers FLAG… lists the project's containers, also those that have ended, with further flags of docker ps.
containers() {
	docker ps --all --filter "label=com.docker.compose.project=$project" --filter label=com.docker.compose.oneoff=False "$@"
}

container_of() { containers --quiet --filter "label=com.docker.compose.service=$1"; }

list_nodes() { containers --filter label=gamed.role=node --format '{{.Label "com.docker.compose.service"}}' | sort; }

list_profiles() { sed -n 's/^COMPOSE_PROFILES=//p' "$root/.env" 2>/dev/null | tr -d "\"' \r" | tr , '\n' || true; }

# list_stopped_nodes lists the nodes that should run, but do not. Compose, when it fails or is interrupted while it replaces a container,
# leaves the old one stopped, or none, or two.
list_stopped_nodes() {
	local node expected=(gamed-{1..3})
	if grep -qx more <<<"$(list_profiles)"; then expected=(gamed-{1..5}); fi
	for node in $({ list_nodes && printf '%s\n' "${expected[@]}"; } | sort -u); do
		[ "$(containers --filter "label=com.docker.compose.service=$node" --format '{{.State}}')" = running ] || echo "$node"
	done
}

start_stopped_nodes() {
	local node
	for node in $(list_stopped_nodes); do
		replace_node "$node"
	done
}

require_nodes() {
	read_project
	[ -n "$(list_nodes)" ] || fail "there are no nodes: start them with ${compose_command[*]} up --detach"
	# Secure and insecure nodes refuse each other, so this setting cannot change on one node after the other.
	[ "$(containers --filter label=gamed.role=node --format '{{.Label "gamed.bind"}}' | sort -u)" = "$bind" ] ||
		fail "GAMED_BIND has changed. First restart all nodes with it: ${compose_command[*]} up --detach"
}

# find_trouble prints why it is not safe to stop a node now. It prints nothing if all are ready, and all copies are complete.
# "gamed check" is too strict for this: it also fails for a certificate that expires next month.
find_trouble() {
	local node health
	for node in $(list_nodes); do
		health=$(docker exec "$(container_of "$node")" /gamed node health 2>&1) || health=${health:-no answer}
		if [ "$health" != ready ]; then
			echo "$node: ${health//$'\n'/; }"
			return
		fi
	done
}

has_crashed() { [[ $(inspect '{{.State.Status}} {{.RestartCount}}' "$(container_of "$1")") != "running 0" ]]; }

# await_ready [NODE…] waits until find_trouble finds nothing. It gives up at once if one of the named nodes, which are new, has crashed,
# or if somebody has stopped or paused a node.
await_ready() {
	local end=$((SECONDS + wait_seconds)) report_at=$((SECONDS + 10)) trouble node stopped
	while :; do
		trouble=$(find_trouble)
		for node; do
			if has_crashed "$node"; then
				say "$node has crashed. The end of its log:"
				docker logs --tail 15 "$(container_of "$node")" >&2
				return 1
			fi
		done

		[ -n "$trouble" ] || return 0
		stopped=$(containers --filter label=gamed.role=node --filter status=exited --filter status=paused --format '{{.Names}}: {{.State}}')
		if [ -n "$stopped" ]; then
			say "$stopped"
			return 1
		fi
		if ((SECONDS >= end)); then
			say "not ready after $wait_seconds s: $trouble"
			return 1
		fi
		if ((SECONDS >= report_at)); then
			say "waiting for $trouble"
			report_at=$((SECONDS + 10))
		fi
		sleep 0.5
	done
}

# write_setting NAME [VALUE] replaces a line of .env. Without a value it deletes the line.
write_setting() {
	local file=$root/.env others
	[ $# -eq 2 ] || grep -qs "^$1=" "$file" || return 0
	touch "$file"
	others=$(sed "/^$1=/d" "$file")
	printf '%s%s' "${others:+$others$'\n'}" "${2+$1=$2$'\n'}" >"$file"
}

# release_of IMAGE prints its release of gamed, or nothing if the image is broken. The ~ sorts a pre-release before its release.
release_of() {
	docker run --rm --network none "$1" version --output json 2>/dev/null </dev/null |
		sed -n 's/.*"gamed": *"\([^"]*\)".*/\1/p' | tr - '~' || true
}

# is_older_release IMAGE OTHER reports whether the first image has an older release of gamed than the second.
is_older_release() {
	local first second
	first=$(release_of "$1")
	second=$(release_of "$2")
	[ -n "$first" ] && [ "$first" != "$(printf '%s\n' "$first" "$second" | sort -V | tail -n 1)" ]
}

# adapt_to_image chooses the image of the helpers: init, backup and acme. They follow the nodes, but never to an older release, which may
# lack a command that compose.yaml gives them.
adapt_to_image() {
	local helper_image
	helper_image=$(inspect '{{.Image}}' "$init_container")
	if is_older_release "$image" "$helper_image"; then
		docker tag "$helper_image" "$image-helper"
		write_setting GAMED_HELPER_SUFFIX -helper
	else
		write_setting GAMED_HELPER_SUFFIX
	fi
}

# replace_init starts init with the current image and settings, and waits until it has written its files.
replace_init() {
	local id end=$((SECONDS + wait_seconds))
	compose up --detach --no-deps --no-build --force-recreate init >&2
	id=$(container_of init)
	until docker exec "$id" /gamed node health >/dev/null 2>&1; do
		if has_crashed init || ((SECONDS >= end)); then
			docker logs --tail 1 "$id" >&2
			fail "init has failed. The nodes are not affected"
		fi
		sleep 0.5
	done
}

# replace_helpers gives the current image, settings and rules to the services that no player depends on.
replace_helpers() {
	local service
	replace_init
	for service in acme backup prometheus alertmanager; do
		[ -z "$(containers --quiet --filter "label=com.docker.compose.service=$service" --filter status=running --filter status=restarting)" ] ||
			compose up --detach --no-deps --no-build --force-recreate "$service" >&2
	done
	grep -qs '^GAMED_HELPER_SUFFIX=' "$root/.env" || docker image rm "$image-helper" >/dev/null 2>&1 || true
}

# replace_node NODE stops a node, which hands its players over, and starts a new container on the same volume.
replace_node() { compose up --detach --no-deps --no-build --force-recreate "$1" >&2; }

# replace_nodes replaces all nodes, and stops at the first that fails.
replace_nodes() {
	local node replaced=()
	adapt_to_image
	for node in $(list_nodes); do
		replaced+=("$node")
		replace_node "$node" || return
		await_ready "${replaced[@]}" || return
		say "$node is replaced and ready"
	done
}

# remove_unnamed_images ID… removes those of the images that have lost their last name, unless a container uses them.
remove_unnamed_images() {
	local id
	for id; do
		[ "$(docker image inspect --format '{{len .RepoTags}}' "$id" 2>/dev/null)" != 0 ] || docker image rm "$id" >/dev/null 2>&1 || true
	done
}

# return_to IMAGE_ID replaces the nodes that run another image. Those that are down come first: they cost nobody anything.
return_to() {
	local node down='' up=''
	docker tag "$1" "$image"
	adapt_to_image
	start_stopped_nodes
	for node in $(list_nodes); do
		if [ "$(inspect '{{.Image}}' "$(container_of "$node")")" = "$1" ]; then
			continue
		elif docker exec "$(container_of "$node")" /gamed node health >/dev/null 2>&1; then
			up+=" $node"
		else
			down+=" $node"
		fi
	done

	for node in $down; do
		replace_node "$node"
	done
	for node in $up; do
		await_ready || fail "the rollback has stopped before $node, to keep a majority. See ./cluster.sh check, and run ./cluster.sh rollback"
		replace_node "$node"
	done
	await_ready || fail "all nodes have the old image, but are not ready. See ./cluster.sh check. If the new one has changed the state, restore"
}

upgrade() {
	local old new version stopped superseded
	require_nodes
	stopped=$(list_stopped_nodes | xargs)
	[ -z "$stopped" ] || fail "nothing was changed: an upgrade needs all nodes, and these do not run: $stopped." \
		"Start them with ./cluster.sh restart, or undo an interrupted upgrade with ./cluster.sh rollback"
	await_ready || fail "nothing was changed: an upgrade needs all nodes. After an interrupted upgrade run ./cluster.sh rollback"
	old=$(containers --quiet --filter label=gamed.role=node | xargs docker inspect --format '{{.Image}}' | sort -u)
	[[ $old != *$'\n'* ]] || fail "the nodes run different images. Run ./cluster.sh restart to finish the last upgrade, or rollback to undo it"

	superseded=("$(image_id "$image-previous" || true)" "$(image_id "$image-next" || true)")

	# The name of the image always means what the cluster should run, so that "up" changes nothing after an upgrade or a rollback.
	if [ $# -eq 0 ]; then
		version=$(git -C "$root" describe --tags --always --dirty 2>/dev/null || true)
		GAMED_IMAGE=$image-next GAMED_HELPER_SUFFIX='' compose build --build-arg "VERSION=$version" init >&2 ||
			fail "the build has failed; nothing was changed"
		set -- "$image-next"
	fi
	image_id "$1" >/dev/null || docker pull "$1" >&2 || fail "there is no image $1; nothing was changed"
	new=$(image_id "$1")
	[ "$new" = "$old" ] || docker tag "$old" "$image-previous"
	docker tag "$new" "$image"
	remove_unnamed_images "${superseded[@]}"

	if replace_nodes; then
		say "upgraded: all nodes run $1. To go back: ./cluster.sh rollback"
		replace_helpers
		return
	fi
	[ "$new" != "$old" ] || fail "the image is the same as before. Correct the settings, and run ./cluster.sh restart"
	say "the upgrade has failed: rolling back"
	return_to "$old"
	fail "the upgrade has failed, and was rolled back. All nodes are ready, with their previous image"
}

rollback() {
	local previous
	require_nodes
	previous=$(image_id "$image-previous") || fail "there was no upgrade: the image $image-previous does not exist"
	return_to "$previous"
	say "rolled back: all nodes run $image-previous"
	replace_helpers
}

restart() {
	require_nodes
	start_stopped_nodes # a node that the last settings have broken must not keep the corrected ones out
	await_ready || fail "no ready node was stopped: see ./cluster.sh check"
	replace_nodes || fail "the restart has stopped. Correct the settings, and run it again"
	replace_helpers
}

# set_profile_more on|off writes COMPOSE_PROFILES to .env, so that "up" and "down" know how many nodes there are.
set_profile_more() {
	local profiles
	profiles=$(list_profiles | sed '/^more$/d; /^$/d')
	[ "$1" = off ] || profiles+=$'\nmore'
	write_setting COMPOSE_PROFILES "$(xargs <<<"$profiles" | tr ' ' ,)"
}

# delete_node NODE removes a node's container and its state.
delete_node() {
	local id
	id=$(container_of "$1")
	if [ -n "$id" ]; then
		docker stop "$id" >/dev/null
		docker rm "$id" >/dev/null
	fi
	docker volume rm --force "${project}_$1" >/dev/null
}

scale() {
	local node members stopped
	[[ $1 == [35] ]] || usage_error "compose.yaml has 3 or 5 nodes, not $1"
	require_nodes
	stopped=$(list_stopped_nodes | sed '/^gamed-[45]$/d' | xargs)
	[ -z "$stopped" ] || fail "nothing was changed, because these nodes do not run: $stopped. Start them with ./cluster.sh restart"

	if [ "$1" = 5 ]; then
		set_profile_more on
		compose --profile more up --detach --no-deps --no-build --no-recreate gamed-4 gamed-5 >&2
	else
		for node in gamed-5 gamed-4; do
			members=$(run_once cli node list </dev/null)
			if grep -q "^$node " <<<"$members"; then
				run_once cli node decommission "$node" </dev/null >&2 || fail "$node still has state, so it stays. See ./cluster.sh check"
			fi
			delete_node "$node"
		done
		set_profile_more off
	fi
	await_ready || fail "see ./cluster.sh check"
	say "$1 nodes are ready"
}

backup() {
	if [ "$1" = - ]; then
		run_once cli backup - </dev/null
		return
	fi
	# A failure must not destroy the last good backup.
	[ ! -d "$1" ] || usage_error "$1 is a directory: name a file"
	spool=$(mktemp "$1.incomplete-XXXXXX")
	run_once cli backup - </dev/null >"$spool" || fail "the backup has failed; $1 was not written"
	mv "$spool" "$1"
	say "$1 is complete. It has no keys, and guests need those to find their accounts: keep the output of ./cluster.sh export-secrets too"
}

# has_state NODE reports whether a node has ever run on its volume.
has_state() {
	local id status=0
	docker volume inspect "${project}_$1" >/dev/null 2>&1 || return 1
	id=$(docker create --volume "${project}_$1:/data" "$image") || fail "cannot inspect the volume of $1"
	docker cp "$id:/data/raft.db" - >/dev/null 2>&1 || status=1
	docker rm "$id" >/dev/null
	return $status
}

# confirm_replace asks on the terminal, because standard input may be the backup.
confirm_replace() {
	local reply
	[ -t 2 ] || fail "nothing was changed: there is no terminal for the confirmation. To replace the state, use restore --replace --yes FILE"
	read -r -p "Replace all accounts and rooms of $project with this backup? [y/N] " reply </dev/tty || true
	[[ ${reply:-} == [yY] || ${reply:-} == yes ]] || fail "nothing was changed"
}

# save_state NODE… saves what a restore is about to delete. A broken cluster cannot take a backup, so its data directories are copied.
save_state() {
	local name node id status=0
	name=before-restore-$(date -u +%Y%m%dT%H%M%SZ)
	if (umask 077 && run_once cli backup - >"$name.gamed"); then
		say "the current state is saved in $name.gamed"
		return
	fi

	rm -f "$name.gamed"
	say "the cluster cannot take a backup: stopping the nodes to copy their data directories"
	containers --quiet --filter label=gamed.role=node | while read -r id; do docker stop -t 0 "$id" >/dev/null; done
	for node; do
		id=$(docker create --volume "${project}_$node:/data" "$image")
		(umask 077 && docker cp "$id:/data" - >"$name-$node.tar") || status=1
		docker rm "$id" >/dev/null
		((status == 0)) || fail "cannot write $name-$node.tar. Nothing was deleted: ./cluster.sh restart starts the nodes again"
		say "the data directory of $node is saved in $name-$node.tar"
	done
}

# restore keep|ask|replace FILE starts a new cluster from a backup. The first argument says what to do if nodes have state.
restore() {
	local mode=$1 file=$2 node all_nodes=(gamed-{1..5}) used_nodes=()
	[ ! -d "$file" ] || usage_error "$file is a directory: name one of its files"
	[ "$file" = - ] || [ -r "$file" ] || usage_error "cannot read $file: check its name and its owner"
	if [ ! -f "$file" ]; then # a pipe can be read only once
		spool=$(mktemp)
		cat -- "$file" >"$spool"
		file=$spool
	fi

	exec </dev/null
	read_project
	# One old volume is enough for the old cluster to come back instead of the backup.
	for node in "${all_nodes[@]}"; do
		has_state "$node" || continue
		[ "$mode" != keep ] || fail "$node has state, and a restore makes a new cluster. To delete the state of all nodes, add --replace"
		used_nodes+=("$node")
	done
	run_once cli backup --check - <"$file" >&2 || fail "the backup failed verification; nothing was changed"
	has_secret node/guest.json || has_secret guest.json ||
		say "warning: there are no keys here, so new ones are made, and old tokens are invalid. If you have the old keys, run" \
			"./cluster.sh import-secrets --replace <secrets.tar afterwards"
	run_once init >&2 || fail "init has failed; nothing was changed"
	adapt_to_image
	if ((${#used_nodes[@]} > 0)); then
		[ "$mode" = replace ] || confirm_replace
		save_state "${used_nodes[@]}"
	fi

	containers --quiet --filter label=gamed.role=node | while read -r node; do docker rm --force "$node" >/dev/null; done
	if [ "$mode" != keep ]; then
		for node in "${all_nodes[@]}"; do
			delete_node "$node"
		done
	fi
	run_once gamed-1 restore - --data-dir /data <"$file" >&2 || fail "the restore has failed. Run it again with --replace"
	say "starting the nodes"
	# Of five nodes, three empty ones could found a cluster without the first.
	compose up --detach --no-build gamed-1 gamed-2 gamed-3 >&2
	# A node counts as ready only when each partition has its second disk, and until then it says how many are left.
	await_ready gamed-1 || fail "the backup is restored, but the nodes are not ready: see ./cluster.sh check"
	compose up --detach --no-build >&2
	await_ready || fail "the backup is restored, but not all nodes are ready: see ./cluster.sh check"
	say "restored: all nodes are ready"
}

renew() {
	if [ $# -eq 0 ]; then
		run_once cli certs renew /secrets </dev/null
	elif [ "$1" = - ]; then
		run_once init --players-certificate -
	else
		run_once init --players-certificate - <"$1"
	fi
	say "the nodes read the new certificates within seconds"
}

has_secret() { docker cp "$init_container:/secrets/$1" - >/dev/null 2>&1; }

secret() {
	read_project
	docker cp "$init_container:/secrets/$1" - 2>/dev/null | tar -xOf - 2>/dev/null ||
		fail "there is no secret $1. The first start creates those that ./cluster.sh --help lists"
}

# export_secrets [FILE] replaces FILE only with a complete archive. The shell's ">" would empty it even if the keys are lost.
export_secrets() {
	[ $# -eq 1 ] || [ ! -t 1 ] || usage_error "name a file: ./cluster.sh export-secrets secrets.tar"
	[ $# -eq 1 ] || [ ! -f /dev/fd/1 ] || chmod 600 /dev/fd/1
	read_project
	has_secret ca.key || fail "there are no secrets to export. If the cluster has run before, see: ${compose_command[*]} logs init"
	if [ $# -eq 0 ]; then
		docker cp "$init_container:/secrets/." -
		return
	fi

	spool=$(mktemp -- "$1.XXXXXX")
	docker cp "$init_container:/secrets/." - >"$spool"
	mv -- "$spool" "$1"
	say "the secrets are in $1. Copy it to another machine"
}

# recover_secrets FLAG… rebuilds the volume "secrets" while the nodes run on.
recover_secrets() {
	read_project </dev/null
	docker stop "$init_container" >/dev/null </dev/null # a restart in between would take the files that are not back yet for lost
	if ! run_once init "$@" >&2; then
		docker start "$init_container" >/dev/null </dev/null
		fail "the secrets were not recovered"
	fi
	replace_init </dev/null
	say "the secrets are complete. Export them now: ./cluster.sh export-secrets secrets.tar"
}

has_any_state() {
	local node
	for node in gamed-{1..5}; do
		if has_state "$node"; then return 0; fi
	done
	return 1
}

# import_secrets keep|replace reads an archive. The argument says what to do with keys that are in use.
import_secrets() {
	local saved running
	[ ! -t 0 ] || usage_error "the archive comes from standard input: ./cluster.sh import-secrets <secrets.tar"
	spool=$(mktemp)
	cat >"$spool"
	exec </dev/null
	[[ $(tar -tf "$spool" 2>/dev/null) == *ca.key* ]] || fail "nothing was changed: this is no archive of ./cluster.sh export-secrets"

	read_project
	if has_secret ca.pem || has_secret node/ca.pem; then
		if [ "$1" = keep ] && has_any_state; then
			recover_secrets --recover-from - <"$spool"
			return
		fi
		saved=before-import-$(date -u +%Y%m%dT%H%M%SZ).tar
		(umask 077 && docker cp "$init_container:/secrets/." - >"$saved") || fail "cannot write $saved; nothing was changed"
		say "the current keys are saved in $saved"
	fi

	# Nodes with different keys refuse each other, so all of them stop at once.
	running=$(containers --quiet --filter label=gamed.role=node --filter status=running)
	[ -z "$running" ] || xargs docker stop <<<"$running" >/dev/null
	docker stop "$init_container" >/dev/null
	# The archive names the owner. With --archive, Docker would look for it in /etc/passwd, which the image lacks.
	docker cp - "$init_container:/secrets" <"$spool"
	if [ -n "$running" ]; then
		compose up --detach --no-build >&2
		await_ready || fail "the secrets are imported, but the nodes are not ready: see ./cluster.sh check"
	fi
	say "the secrets are imported"
}

# report_failed_acme INIT_ID fails unless the certificate of GAMED_DOMAIN is there and gets renewed. No node knows of that setting.
report_failed_acme() {
	local domain id health
	domain=$(inspect '{{range .Config.Env}}{{println .}}{{end}}' "$1" | sed -n 's/^GAMED_DOMAIN=//p')
	project=$(inspect '{{index .Config.Labels "com.docker.compose.project"}}' "$1")
	id=$(containers --quiet --filter label=com.docker.compose.service=acme --filter status=running --filter status=restarting)
	if [ -z "$id" ]; then
		[ -z "$domain" ] || fail "nothing gets or renews the certificate of GAMED_DOMAIN." \
			"Add acme to COMPOSE_PROFILES in .env, and run: ${compose_command[*]} up --detach"
	elif [ -z "$domain" ]; then
		fail "the profile acme needs GAMED_DOMAIN in .env. Set it, or remove the profile and run: ${compose_command[*]} rm --stop --force acme"
	elif ! health=$(docker exec "$id" /gamed node health 2>/dev/null); then
		fail "the service acme is ${health:-failing: $(docker logs --tail 1 "$id" 2>&1)}"
	fi
}

# report_failed_init adds what no node can know to "check": the nodes run on with their copies when the originals are lost.
report_failed_init() {
	local id
	for id in $(compose ps --all --quiet init </dev/null); do
		case $(inspect '{{.State.Status}} {{.State.ExitCode}}' "$id") in
		restarting\ [1-9]*)
			docker logs --tail 1 "$id" >&2
			fail "init fails, so the next \"up\" will fail too"
			;;
		running\ *)
			! docker logs "$id" 2>&1 | grep '^error: GAMED_' >&2 || fail "a setting is wrong: correct it in .env"
			report_failed_acme "$id"
			;;
		exited\ *)
			fail "init is stopped, so nothing is renewed, and a prune would delete the keys. Run: ${compose_command[*]} up --detach init"
			;;
		esac
	done
}

case ${1:-} in
scale | upgrade | rollback | restart | restore | renew | import-secrets | recover-secrets) take_lock "$1" ;;
esac

# The first word is the command, and the number after the colon says how many arguments follow.
case "${1:---help}:$(($# - 1))" in
-h:* | --help:* | help:0) usage ;;
scale:1 | upgrade:[01] | rollback:0 | restart:0 | backup:1 | renew:[01] | secret:1)
	[[ ${2:-} != -?* ]] || usage_error "$1 has no flag $2"
	"$@"
	;;
restore:1) restore keep "$2" ;;
restore:2)
	[ "$2" = --replace ] || usage_error "want restore FILE, or restore --replace FILE"
	restore ask "$3"
	;;
restore:3)
	[[ "$2 $3" == "--replace --yes" || "$2 $3" == "--yes --replace" ]] || usage_error "want restore --replace --yes FILE"
	restore replace "$4"
	;;
export-secrets:0) export_secrets ;;
export-secrets:1)
	[[ $2 != -* && ! -d $2 ]] || usage_error "want export-secrets FILE"
	export_secrets "$2"
	;;
import-secrets:0) import_secrets keep ;;
import-secrets:1)
	[ "$2" = --replace ] || usage_error "the archive comes from standard input: ./cluster.sh import-secrets <$2"
	import_secrets replace
	;;
recover-secrets:0) recover_secrets --recover </dev/null ;;
scale:* | upgrade:* | rollback:* | restart:* | backup:* | restore:* | renew:* | secret:* | *-secrets:*)
	usage_error "wrong number of arguments for $1"
	;;
*)
	status=0
	if [ -t 0 ] && [ -t 1 ]; then
		run_service cli "$@" || status=$?
	else
		run_once cli "$@" || status=$?
	fi
	[ "$1" != check ] || report_failed_init
	exit $status
	;;
esac
