# What the scripts of this directory share. They source it; it leaves the shell in
# the root of the repository.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Everything but the race detector is compiled in this one configuration.
export GOTOOLCHAIN=local CGO_ENABLED=0
# The slow tests and cases run too; see package internal/testkit/tier.
export GANTRY_TEST_SLOW=1

# The time-out of a test program only ends a hang. It leaves room for a slow or shared machine.
HANG=45m

work=$(mktemp -d)
trap 'if mountpoint -q "$work/tmp"; then umount -l "$work/tmp"; fi; rm -rf "$work"' EXIT

fail() {
	echo "$*" >&2
	exit 1
}

# skip ends a part that cannot run on this machine. The part has neither passed nor failed.
SKIPPED=77
skip() {
	echo "skipped: $*" >&2
	exit $SKIPPED
}

# is_changed [PATHSPEC]... succeeds if such a file differs from the commit.
is_changed() { [ -n "$(git --no-optional-locks status --porcelain -- "$@")" ]; }

# need installs the Debian package of each COMMAND:PACKAGE whose command is missing.
need() {
	local pair missing=()
	for pair; do
		command -v "${pair%:*}" >/dev/null || missing+=("${pair#*:}")
	done
	if ((${#missing[@]})); then
		apt-get update -qq
		DEBIAN_FRONTEND=noninteractive apt-get install -qq -y "${missing[@]}" >/dev/null
	fi
}

# own_disk gives the tests a file system of their own if the machine's is more than half full. Servers
# with default settings delete and refuse messages on a crowded disk, and the tests themselves fill it.
own_disk() {
	(($(df -P "$work" | awk 'NR == 2 { print $5 + 0 }') > 50)) || return 0
	mkdir "$work/tmp"
	chmod 711 "$work" # some tests run as another user
	if (need mkfs.ext4:e2fsprogs && truncate -s 200G "$work/tmp.img" && mkfs.ext4 -q -N 2000000 -E lazy_journal_init=1 "$work/tmp.img" &&
		mount -o loop,discard,noinit_itable "$work/tmp.img" "$work/tmp" && chmod 1777 "$work/tmp"); then
		export TMPDIR=$work/tmp
	else
		echo "tests fail once the disk of $work is 75 % full; set TMPDIR to a directory on another" >&2
	fi
}

# share_builds gives every go command the flags of .ci/go.
share_builds() {
	GOFLAGS=$(.ci/go env GOFLAGS 2>/dev/null || true) # --list and --table need no Go
	export GOFLAGS
}

cache=${XDG_CACHE_HOME:-$HOME/.cache}/gantry
# Debian's Java, Maven, Node.js and Python are too old, so those that the path lacks are kept here.
tools=$cache/tools

# need_go_tool PACKAGE@VERSION puts a program first on the path. Each version of Go builds it once,
# because a tool that reads compiled packages must know their format.
need_go_tool() {
	local dir
	dir=$tools/$(go env GOVERSION)/${1##*/}
	if [ ! -d "$dir" ]; then
		GOBIN=$work/tool go install "$1"
		mkdir -p "${dir%/*}"
		mv "$work/tool" "$dir"
	fi
	PATH=$dir:$PATH
}

# has_version LEAST COMMAND... succeeds if the first version that COMMAND prints is LEAST or later.
has_version() {
	local found
	found=$("${@:2}" 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)*' | sed -n 1p) || return
	printf '%s\n' "$1" "$found" | sort -C -V
}

# from_conda PACKAGE VERSION puts a package of conda-forge first on the path. An environment of conda
# cannot be moved, so a file says that it is complete.
from_conda() {
	local dir=$tools/$1-$2
	if [ ! -e "$dir/complete" ]; then
		command -v micromamba >/dev/null || fail "install $1 $2, or micromamba, which then fetches it"
		micromamba create -q -y -p "$dir" -c conda-forge "$1=$2"
		touch "$dir/complete"
	fi
	PATH=$dir/bin:$PATH
}

# need_maven lets an older Maven fetch the new one, which conda-forge does not have.
need_maven() {
	local version=3.10.3
	! has_version 3.10 mvn --batch-mode --version || return 0
	if [ ! -d "$tools/apache-maven-$version" ]; then
		command -v mvn >/dev/null || from_conda maven 3.9
		(cd "$work" && mvn -B -q org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy \
			-Dartifact="org.apache.maven:apache-maven:$version:tar.gz:bin" -DoutputDirectory="$work")
		tar -C "$work" -xf "$work/apache-maven-$version-bin.tar.gz"
		mkdir -p "$tools"
		mv "$work/apache-maven-$version" "$tools"
	fi
	PATH=$tools/apache-maven-$version/bin:$PATH
}

need_java() {
	local trusted=/etc/ssl/certs/java/cacerts
	if ! has_version 25 javac --version; then
		from_conda openjdk 25
		# That JDK brings its own CAs, which lack those of a company's proxy or mirror.
		[ ! -e $trusted ] || export MAVEN_OPTS="-Djavax.net.ssl.trustStore=$trusted ${MAVEN_OPTS:-}"
	fi
	unset JAVA_HOME # Maven would prefer it to the path
	need_maven
}

need_node() { has_version 26 node --version || from_conda nodejs 26; }

need_python() { has_version 3.15 python3 --version || from_conda python 3.15; }

need_clients() {
	need_java
	need_node
	need_python
}

# use_gantry builds the program once for all tests that start it.
use_gantry() {
	export GANTRY_TEST_BINARY=$work/gantry
	[ -x "$GANTRY_TEST_BINARY" ] || go build -o "$GANTRY_TEST_BINARY" ./cmd/gantry
}

# verbose is go test -v without the lines that only announce a test.
verbose() { go test -count=1 -v "$@" | grep --line-buffered -vE '^=== (RUN|PAUSE|CONT|NAME)'; }

# interop_test runs tests behind the build tag interop.
interop_test() {
	use_gantry
	verbose -tags interop -timeout "$HANG" "$@"
}

race_test() {
	need gcc:gcc gcc:libc6-dev
	CGO_ENABLED=1 go test -tags sim -race -timeout "$HANG" "$@"
}

# faults_test runs replicas and controllers in network namespaces, under random faults.
faults_test() {
	prepare_faults
	interop_test ./interop/faults "$@"
}

prepare_faults() {
	need ip:iproute2 nft:nftables
	use_gantry
}

# simulate runs the simulator. Its first call builds Go's library with the overlay.
simulate() { go run ./internal/testkit/sim/run -dir "$work" "$@"; }

# patch_go FILE MARKS PROGRAM changes a file of Go's library, for patched_test, by an
# awk program. The program counts its changes in marks, which must come to MARKS.
patch_go() {
	local original copy=$work/${1//\//-}
	original=$(go env GOROOT)/src/$1
	awk "$3"' { print } END { exit marks != '"$2"' }' "$original" >"$copy" || fail "$1 has changed: adapt $0"
	overlay+=${overlay:+,}"\"$original\": \"$copy\""
}
overlay=

# patched_test is go test with the files of patch_go.
patched_test() {
	echo "{\"Replace\": {$overlay}}" >"$work/overlay.json"
	go test -vet=off -tags sim -overlay "$work/overlay.json" "$@"
}

# call_part PART calls the function part_PART, which ends at its first failed command.
# That does not work in the condition of an if, or before || or &&.
call_part() (
	set -e
	"part_$1"
)
part_runner=call_part

# result_of STATUS prints the word for the exit status of a part.
result_of() {
	case $1 in
	0) echo ok ;;
	"$SKIPPED") echo skipped ;;
	*) echo FAILED ;;
	esac
}

# time_part PART calls $part_runner, and leaves a line with the result and the duration in $work/PART.line.
time_part() {
	local began=$SECONDS result
	echo "== $1"
	set +e
	"$part_runner" "$1"
	result=$(result_of $?)
	set -e
	printf '== %-13s %-7s %2dm%02ds\n' "$1" "$result" $(((SECONDS - began) / 60)) $(((SECONDS - began) % 60)) | tee "$work/$1.line"
}

# The part in $beside mostly waits, so it runs in the background if there are others. The function
# prepare_PART first installs and builds what it needs, which two parts must not do at once. The parts in
# $quiet measure times, and wait for its end.
beside= quiet=

# run_parts "ALL" [PART]... runs each PART, or ALL.
# It goes on after a failure, and ends with the result and duration of each part.
run_parts() {
	local all=$1 part background= summary failed skipped
	shift
	if [ "${1:-}" = --list ]; then
		printf '%s\n' $all
		return
	fi
	for part; do
		declare -F "part_$part" >/dev/null || fail "usage: $0 [--list | PART...]; the parts are:" $all
	done
	own_disk
	(($#)) || set -- $all
	if [[ $beside && $# -gt 1 && " $* " == *" $beside "* ]]; then
		echo "== $beside begins, and runs beside the other parts"
		("prepare_$beside") # what it exports is not for the other parts
		set -m # it gets a process group, which an interrupt of this script ends
		time_part "$beside" </dev/null >"$work/beside.log" 2>&1 &
		background=$!
		set +m
		trap "kill -- -$background; exit 130" INT TERM
	fi
	for part; do
		[[ ! $background || " $quiet " != *" $part "* ]] || wait "$background"
		[[ $background && $part == "$beside" ]] || time_part "$part"
	done
	if [ -n "$background" ]; then
		wait "$background"
		cat "$work/beside.log"
	fi
	summary=$(for part; do cat "$work/$part.line"; done)
	printf '\n%s\n' "$summary"
	failed=$(awk '$3 == "FAILED" { printf " %s", $2 }' <<<"$summary")
	skipped=$(awk '$3 == "skipped" { printf " %s", $2 }' <<<"$summary")
	[ -z "$failed" ] || fail "failed:$failed"
	echo "all parts passed in $((SECONDS / 60))m$((SECONDS % 60))s${skipped:+, but these were skipped:$skipped}"
}
