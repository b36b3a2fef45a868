#!/bin/sh
# Prints the Kubernetes Secrets that gamed.yaml, backup.yaml and monitoring.sh need. At first it creates the keys in DIR.
# Run it again after a change, such as gamed certs renew DIR. The nodes read the new files within about a minute, without a restart.
#
#   sh deploy/kubernetes/secrets.sh [DIR] | kubectl apply -f -      DIR: deploy/kubernetes/secrets
#
# Choose the namespace in kubectl's context, not with -n: the script looks there for keys that are in use.
# Keep DIR/ca.key and DIR/sign.json outside the cluster: anybody who has them can add nodes and let players in.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
gamed=${GAMED:-$here/../../bin/gamed}
dir=${1:-$here/secrets}
umask 077
mkdir -p "$dir"

has() { [ -s "$dir/$1" ]; }

# cluster_has_keys asks the cluster and the namespace of kubectl's current context. If it cannot tell, the script stops.
cluster_has_keys() {
	kubectl config current-context >/dev/null 2>&1 || return 1
	found=$(kubectl get secret gamed --ignore-not-found --output name) || {
		echo "secrets.sh: $dir has no complete keys, and kubectl cannot tell whether the cluster has some. Nothing was changed" >&2
		exit 1
	}
	[ -n "$found" ]
}

# New keys would overwrite those of a running cluster, and invalidate the tokens of all players.
for key in ca.key ca.pem nodes.key players.key gossip.key sign.json admin.tokens; do
	if ! has "$key" && cluster_has_keys; then
		echo "secrets.sh: $dir/$key is missing, but the cluster has keys. Nothing was changed. Restore the directory from your copy." \
			"The Secret has all files but ca.key, sign.json and the tokens: kubectl get secret gamed --output yaml." \
			"To replace all keys, and invalidate all tokens, first run: kubectl delete secret gamed" >&2
		exit 1
	fi
done

has ca.key || "$gamed" certs ca --cluster kubernetes "$dir" >/dev/null
has nodes.key || "$gamed" certs node "$dir" nodes --shared >/dev/null
has players.key || "$gamed" certs server "$dir" players play.example.com >/dev/null
has gossip.key || "$gamed" certs gossip-key "$dir/gossip.key" >/dev/null
has sign.json || "$gamed" token --new-key EdDSA --auth-key-file "$dir/sign.json" --public "$dir/check.json" >/dev/null
for role in admin backup viewer; do
	has "$role.token" || "$gamed" certs admin-token --role "$role" --name "$role" "$dir/admin.tokens" >"$dir/$role.token"
done

# print_secret NAME FILE…
print_secret() {
	printf 'apiVersion: v1\nkind: Secret\nmetadata:\n  name: %s\ndata:\n' "$1"
	shift
	for file; do
		printf '  %s: %s\n' "$file" "$(base64 <"$dir/$file" | tr -d '\n')"
	done
}
print_secret gamed ca.pem nodes.pem nodes.key players.pem players.key gossip.key check.json admin.tokens
echo ---
print_secret gamed-backup backup.token
echo ---
print_secret gamed-monitoring viewer.token
