#!/usr/bin/env bash
# Usage: record.sh RELEASE BINARY
# Records what the gantry of a release offers, in RELEASE.commands and RELEASE.settings,
# and directories that it wrote, in testdata/golden/releases/RELEASE.tar.gz.
# ADMIN names a newer gantry, for a release without "gantry admin". Needs jq, curl, and the addresses
# 127.0.0.1 to 127.0.0.4 with the default ports free, as in a network namespace of its own.
set -euo pipefail
release=$1 gantry=$(realpath "$2") admin=$(realpath "${ADMIN:-$2}")
cd "$(dirname "$0")"
work=$(mktemp -d)
out=$work/$release
mkdir "$out"

# commands prints a line with the flags of a command and of each command below it.
commands() {
	local help sub
	help=$("$gantry" "$@" --help)
	echo gantry "$@" : $(sed -n '/^Flags:/,$p' <<<"$help" | grep -oE '^  (-[A-Za-z], |    )--[A-Za-z0-9-]+' | sed 's/, /,/')
	for sub in $(sed -E '/^(Usage|Aliases|Examples):/,/^$/d; /^Flags:/,$d' <<<"${help#*Usage:*$'\n\n'}" | awk '/^  [a-z]/ { print $1 }'); do
		commands "$@" "$sub"
	done
}
{ commands; commands man; } >"$release.commands"

# start runs a server until stop, and sets ready to its first line.
start() {
	exec {fd}< <(exec "$gantry" "$@" --json --listen 127.0.0.1:0 --config "$out/broker.conf")
	servers="$! ${servers:-}"
	read -r ready <&$fd
}
stop() {
	for pid in $servers; do kill "$pid" && wait "$pid"; done
	servers=
}
trap 'stop; rm -rf "$work"' EXIT
serve() {
	start serve --namesrv-listen 127.0.0.1:0 "$@"
	NAMESRV_ADDR=$(jq -r .nameServer <<<"$ready") broker=$(jq -r .broker <<<"$ready")
	export NAMESRV_ADDR
}
settings() { "$admin" admin "${@:2}" | awk -v server="$1" '$2 == "=" { print server, $1 }' >>"$release.settings"; }
has() { grep -qe "^gantry $1 :.*${2:-}" "$release.commands"; }

printf '%s\n' mappedFileSizeCommitLog=262144 mappedFileSizeConsumeQueue=2000 maxHashSlotNum=100 maxIndexNum=400 \
	mappedFileSizeTimerLog=53248 maxMessageSize=65536 defaultTopicQueueNums=1 >"$out/broker.conf"
! has serve --grpc-listen || grpc="--grpc-listen off"

# The directory "single": a name server and a broker.
serve --data "$out/single" ${grpc:-}
: >"$release.settings"
settings broker getBrokerConfig -b "$broker"
settings namesrv getNamesrvConfig || true
"$admin" admin updateTopic -b "$broker" -t Configured -r 3 -w 3
"$admin" admin updateSubGroup -b "$broker" -g configured -r 7
"$admin" admin updateKvConfig -s Regions -k east -v broker-a
seq 5 | "$gantry" send Orders --lines --key order --tag new
"$gantry" receive Orders --group pulling --from-earliest -n 2
"$gantry" send Delayed --body delayed --property DELAY=4
if has send --delay; then
	"$gantry" admin updateBrokerConfig -b "$broker" -k fileReservedTime -v 4711
	"$gantry" send Timed --body timed --delay 30s
	"$gantry" send Popped --body acknowledged
	"$gantry" receive Popped --group popping --pop --from-earliest -n 1
	"$gantry" send Popped --body 'in flight'
	# A message that cannot be printed is not acknowledged.
	"$gantry" receive Popped --group popping --pop --invisible 30s -n 1 >/dev/full || true
fi
stop
"$gantry" store export "$out/single" >"$out/single.ndjson"

# The directories "master", with the controller, and "slave".
if has controller; then
	serve --data "$out/master" --controller-listen 127.0.0.1:0 $grpc
	controller=$(jq -r .controller <<<"$ready")
	settings controller getControllerConfig -a "$controller"
	start broker --data "$out/slave" --set enableControllerMode=true --set controllerAddr="$controller" $grpc
	until [ "$("$gantry" admin getSyncStateSet -a "$controller" -b broker-a | grep -c ^InSyncReplica)" = 2 ]; do sleep 0.3; done
	seq 3 | "$gantry" send Orders --lines
	stop
	for dir in master slave; do "$gantry" store export "$out/$dir" >"$out/$dir.ndjson"; done
fi

# The directory "archived", whose first messages are only in its archive, and its "backup".
# The command has made the first copy of that back-up, and the broker the later ones.
if has "store backup"; then
	serve --data "$out/archived" $grpc --set fileReservedTime=0 --set compactionScheduleInternal=100
	"$gantry" admin updateTopic -b "$broker" -t Kept -r 1 -w 1 -a +reserve.time=9999999999
	"$gantry" admin updateTopic -b "$broker" -t Prices -r 1 -w 1 -a +cleanup.policy=COMPACTION
	seq 3 | "$gantry" send Kept --lines --key kept
	for body in replaced newest; do "$gantry" send Prices --key bicycle --body $body; done
	"$gantry" receive Kept --group keeping --from-earliest -n 1
	# Bodies below 4 KiB are not compressed, so these fill the first log file.
	seq -f %04000g 70 | "$gantry" send Filler --lines >/dev/null
	until [ ! -e "$out/archived/commitlog/00000000000000000000" ] && [ "$("$gantry" archive export "$out/archived" --topic Prices | wc -l)" = 1 ]; do
		"$gantry" admin deleteExpiredCommitLog -b "$broker" >/dev/null
		sleep 1
	done
	stop
	"$gantry" store backup "$out/archived" --config "$out/broker.conf" --out "$out/backup"
	serve --data "$out/archived" $grpc --set backupLocation="$out/backup"
	"$gantry" send Kept --key kept --body 4
	stop
	"$gantry" store export "$out/archived" >"$out/archived.ndjson"
	"$gantry" archive export "$out/archived" >"$out/archive.ndjson"
fi

# The directory "forked", whose broker was killed and started again, and the directories "east", with the
# controller, and "west", its standby site.
if has "site switch"; then
	serve --data "$out/forked" $grpc
	seq 3 | "$gantry" send Orders --lines
	"$gantry" receive Orders --group pulling --from-earliest -n 1
	stop
	serve --data "$out/forked" $grpc
	"$gantry" send Orders --body 4
	kill -KILL $servers && wait $servers || servers=
	serve --data "$out/forked" $grpc
	"$gantry" send Purged --body purged
	"$gantry" topic purge Purged --force
	stop
	"$gantry" store export "$out/forked" >"$out/forked.ndjson"

	serve --data "$out/east" --controller-listen 127.0.0.1:0 $grpc --set siteName=east --set minInSyncReplicas=1 --set inSyncReplicas=1
	controller=$(jq -r .controller <<<"$ready")
	start broker --data "$out/west" --set enableControllerMode=true --set controllerAddr="$controller" --set siteName=west $grpc
	seq 3 | "$gantry" send Orders --lines
	sleep 5 # no send waits for a standby site
	"$gantry" site status
	stop
	for dir in east west; do "$gantry" store export "$out/$dir" >"$out/$dir.ndjson"; done
fi

# The directory "keyed", with a group that is ordered by key and a topic that drops duplicates.
if has "group create" "--order "; then
	serve --data "$out/keyed" $grpc
	"$gantry" topic create Payments --type fifo --queues 1 --dedup 24h
	"$gantry" group create billing --order key
	for body in alice-1 alice-2 alice-3 bob-1; do "$gantry" send Payments --message-group ${body%-*} --key dedup:$body --body $body; done
	# The first is acknowledged, the second stays in flight, and the others wait.
	"$gantry" receive Payments --group billing --pop --from-earliest -n 1
	"$gantry" receive Payments --group billing --pop --invisible 30s -n 1 >/dev/full || true
	stop
	"$gantry" store export "$out/keyed" >"$out/keyed.ndjson"
fi

# The directory "changed", with settings that were changed at run time. One of each request has a flag, so the
# servers save them in the directory. They replace a flag, a line of the file and a default. "changed-backup" is its backup.
if has "store mark-restored"; then
	serve --data "$out/changed" $grpc --set autoCreateTopicEnable=true --set orderMessageEnable=false
	"$gantry" settings set autoCreateTopicEnable=false fileReservedTime=1234 flushDiskType=ASYNC_FLUSH
	"$gantry" admin updateNamesrvConfig -k orderMessageEnable -v true
	"$gantry" topic create Orders
	"$gantry" send Orders --body 1
	stop
	"$gantry" store backup "$out/changed" --config "$out/broker.conf" --out "$out/changed-backup"
fi

# The directory "jobs", with what HTTP workers have left, a retry that a seek has ended, an open transaction,
# a deleted topic, and a queue that is long enough for checksums.
if has "transaction list"; then
	serve --data "$out/jobs" --http 127.0.0.1:8080 --http-messages
	post() { curl --fail-with-body --silent --show-error --data "${2:-}" "http://127.0.0.1:8080/topics/$1"; }
	# finish receives the next job, and ends it with a request.
	finish() {
		local receipts
		receipts=$(post 'Jobs/groups/working/receive?max=1&wait=20s' | jq '{receipts: [.messages[].receipt]}')
		post "Jobs/groups/working/$1" "$receipts"
	}
	"$gantry" topic create Jobs --queues 1
	"$gantry" group create working --retry-delays 30s
	printf '%s\n' done resent rejected failed | "$gantry" send Jobs --lines
	finish ack
	finish 'reject?reason=first'
	finish 'reject?reason=invalid+order'
	finish nack
	"$gantry" deadletter resend working --reason first
	finish ack

	"$gantry" topic create Notices --queues 1
	"$gantry" group create notifying --subscription-conflict wait
	for tag in email sms; do post "Notices/groups/notifying/receive?wait=1s&tag=$tag"; done
	for tag in sms email; do "$gantry" send Notices --tag $tag --body $tag; done

	retry() { "$gantry" send %RETRY%seeking --property RETRY_TOPIC=Sought --body "$1"; }
	"$gantry" send Sought --body failed
	"$gantry" receive Sought --group seeking --from-earliest -n 1
	retry ended
	"$gantry" group seek seeking --topic Sought --to latest --force
	retry later

	"$gantry" send Transacted --body open --property TRAN_MSG=true --property PGROUP=paying
	"$gantry" topic create Deleted --queues 3
	"$gantry" send Deleted --body deleted
	"$gantry" topic delete Deleted --force
	seq 300 | "$gantry" send Long --lines --tag skipped >/dev/null
	"$gantry" send Long --tag wanted --body wanted
	sleep 6 # a shorter absence of a group is not saved
	stop
	"$gantry" store export "$out/jobs" >"$out/jobs.ndjson"
fi

# The directories "machine1" to "machine4" of a cluster, in which the fourth has replaced the third.
if has "cluster can-stop"; then
	machine() {
		"$gantry" serve --cluster 127.0.0.1,127.0.0.2,127.0.0.3 --advertise "127.0.0.$1" --data "$out/machine$1" --config "$out/broker.conf" $grpc &
		servers="$! $servers"
	}
	export NAMESRV_ADDR=127.0.0.1:9876
	machine 3
	retired=$! servers=
	machine 1
	machine 2
	until "$gantry" cluster status; do sleep 1; done
	seq 3 | "$gantry" send Orders --lines
	"$gantry" receive Orders --group pulling --from-earliest -n 1
	machine 4
	until "$gantry" cluster retire 127.0.0.3; do sleep 1; done
	wait "$retired"
	"$gantry" send Orders --body 4
	! has "site assign" || "$gantry" site assign east 127.0.0.1 127.0.0.2 127.0.0.4
	stop
	for n in 1 2 4; do "$gantry" store export "$out/machine$n" >"$out/machine$n.ndjson"; done
fi

# The directory "users".
if has "admin createUser"; then
	serve --data "$out/users" $grpc --set authenticationEnabled=true --set authorizationEnabled=true \
		--set 'initAuthenticationUser={"username":"root","password":"rootsecret"}'
	export GANTRY_ACCESS_KEY=root GANTRY_SECRET_KEY=rootsecret
	"$gantry" admin updateTopic -b "$broker" -t Orders
	"$gantry" admin createUser -b "$broker" -u worker -p workersecret
	"$gantry" admin createAcl -b "$broker" -s User:worker -r Topic:Orders -a Pub -d Allow
	stop
fi
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -c "$release" | gzip -9n >"../../../../testdata/golden/releases/$release.tar.gz"
