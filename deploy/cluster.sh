#!/usr/bin/env bash
# Runs a name server, a controller and replicated brokers on this machine until Ctrl-C.
#
#   cluster.sh [BROKERS [FLAGS OF gantry broker...]]
#
# GANTRY is the program (gantry), DATA the directory (./gantry-cluster). NAMESRV_PORT (9876),
# CONTROLLER_PORT (9878) and BROKER_PORTS ("10911 10921 ...") move the ports. BROKER_NAME is broker-a.
# A server that is killed starts again after five seconds; one that fails ends the cluster.
set -eu

brokers=${1:-3}
case $brokers in
[2-9]) ;;
*) echo "usage: $0 [BROKERS [FLAGS...]]: two copies of each message need 2 to 9 brokers" >&2 && exit 2 ;;
esac
[ $# = 0 ] || shift
gantry=${GANTRY:-gantry}
data=${DATA:-./gantry-cluster}
namesrv=127.0.0.1:${NAMESRV_PORT:-9876}
controller=127.0.0.1:${CONTROLLER_PORT:-9878}
name=${BROKER_NAME:-broker-a}
read -ra ports <<<"${BROKER_PORTS:-$(echo 109{1..9}1)}"

stop_jobs() {
	trap '' INT TERM
	# shellcheck disable=SC2046 # one word for each job
	kill $(jobs -p) 2>/dev/null || true
	wait
}

# supervise NAME ARGS... runs a server with the directory, log and pid file NAME.
supervise() {
	local at=$data/$1 status
	shift
	trap 'stop_jobs; exit' TERM
	while :; do
		"$gantry" "$@" --data "$at" >>"$at.log" 2>&1 &
		echo $! >"$at.pid"
		wait $! && status=0 || status=$?
		if ((status > 0 && status < 128)); then
			tail -n 3 "$at.log" >&2
			kill -USR1 $$
			exit
		fi
		sleep 5 &
		wait $!
	done
}

mkdir -p "$data"
trap stop_jobs EXIT
trap 'exit 0' INT TERM
trap 'exit 3' USR1

supervise namesrv namesrv --listen "$namesrv" --controller-listen "$controller" &
for ((i = 1; i <= brokers; i++)); do
	supervise "broker$i" broker --listen "127.0.0.1:${ports[i - 1]}" --namesrv "$namesrv" --set brokerName="$name" \
		--set enableControllerMode=true --set controllerAddr="$controller" --set minInSyncReplicas=2 "$@" &
done

until "$gantry" admin getSyncStateSet -n "$namesrv" -a "$controller" -b "$name" 2>/dev/null | grep -c '^InSyncReplica.*alive=true' | grep -qx "$brokers"; do
	sleep 0.3
done
echo "the cluster is ready: name server $namesrv, controller $controller, $brokers brokers; logs and process ids are in $data"
wait
