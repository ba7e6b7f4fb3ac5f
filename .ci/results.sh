# Keeps and shows the results of .ci/long, which sources this after lib.sh.
#
# Each run of a part leaves two files, whose names begin with its time: NAME.log has its output,
# and NAME.result has one line:
#
#	PRODUCT COMMIT PART RESULT SECONDS
#
# No file is shared, so the directories of several machines can be copied into one.
results=${GANTRY_RESULTS:-long-results}

# The product is every file but tests, their helpers, and documents.
PRODUCT_FILES=(. ':!*_test.go' ':!*testdata/*' ':!internal/*test/*' ':!internal/testkit' ':!internal/vfs/plugfs' ':!interop' ':!bench'
	':!*.md' ':!docs' ':!deploy/site*' ':!.ci' ':!.github' ':!.gitignore' ':!.gitattributes')

# product prints a hash of the product's files, or "none" if they are not those of a commit.
# Unlike the id of a commit, the hash outlasts a change of tests or documents, and a rebase.
product() {
	if is_changed "${PRODUCT_FILES[@]}"; then
		echo none
	else
		git ls-files --stage -- "${PRODUCT_FILES[@]}" | git hash-object --stdin
	fi
}

# keep_part PART is call_part, and keeps the output and the result.
keep_part() {
	local name tested commit status result began=$SECONDS
	mkdir -p "$results" || return
	name=$results/$(date -u +%Y%m%dT%H%M%S.%N)-$1
	tested=$(product)
	commit=$(git rev-parse --short HEAD)
	! is_changed || commit+=+
	# This line stays if the run is interrupted.
	echo "$tested $commit $1 unfinished 0" >"$name.result" || return
	call_part "$1" 2>&1 | tee "$name.log"
	status=$?
	result=$(result_of $status)
	[ "$result" != ok ] || is_whole "$1" || result=partial
	[ "$(product)" = "$tested" ] || tested=none
	[ "$tested" != none ] || echo "this result counts for no commit: the product has changes that are not committed, or it has changed during the part" >&2
	echo "$tested $commit $1 $result $((SECONDS - began))" >"$name.result"
	return $status
}

# all_results prints the line of each result and the path of its log, the oldest first.
all_results() {
	local file
	for file in "$results"/*.result; do
		[ ! -f "$file" ] || echo "$(<"$file") ${file%.result}.log"
	done
}

# rows PART... prints a row of the table for each part. The newest pass or failure of the present
# product decides. Without one, the row has another result of it, or else that of another product.
rows() {
	all_results | awk -v product="$(product)" -v parts="$*" '
		$1 == "none" { next }
		{
			present = $1 == product
			weight = 2 * present + ($4 == "ok" || $4 == "FAILED")
			if (weight >= best[$3]) {
				best[$3] = weight
				note = present && failures[$3] ? "earlier failures: " failures[$3] : ""
				result = present ? $4 : "outdated"
				if (!present) note = $4 " with another product"
				row[$3] = sprintf("%s | %s | %dm%02ds | %s", result, $2, $5 / 60, $5 % 60, note)
			}
			if (present && $4 == "FAILED") failures[$3]++
		}
		END {
			n = split(parts, part, " ")
			for (i = 1; i <= n; i++) print "| " part[i] " | " (part[i] in row ? row[part[i]] : "not run | | | ") " |"
		}'
}

# open_parts PART... prints those that the present product has not passed.
open_parts() { rows "$@" | awk '$4 != "ok" { print $2 }'; }

# sim_totals sums up the runs of the part sim with the present product, also those of an
# interrupted part. A seed that has run more than once counts once.
sim_totals() {
	local present tested part log
	present=$(product)
	all_results | while read -r tested _ part _ _ log; do
		if [[ $tested == "$present" && $tested != none && $part == sim && -f $log ]]; then
			awk 1 "$log" # the last line may lack its end
		fi
	done | awk '
		$1 == "FAIL" && $2 == "seed" && !failed[$3]++ { seeds = seeds " " ($3 + 0); since = 0 }
		$1 == "ok" && $2 == "seed" && match($0, /[0-9]+ faults and [0-9]+ planned /) && !passed[$3]++ {
			split(substr($0, RSTART, RLENGTH), word, " ")
			runs++; faults += word[1]; since += word[1]; planned += word[4]
		}
		END {
			printf "The simulator has passed %d faults and %d planned actions in %d runs", faults, planned, runs
			if (seeds == "") print ", and no run has failed."
			else printf ", %d of those faults since the last failure. These seeds have failed:%s\n", since, seeds
		}'
}

# show_table PART... fails unless the present product has passed all parts.
show_table() {
	local open
	[ "$(product)" != none ] || fail "the product has changes that are not committed, so no result counts"
	echo "The product was last changed by $(git log -1 --format='%h (%s)' -- "${PRODUCT_FILES[@]}")."
	printf '\n| part | result | commit | time | note |\n|---|---|---|--:|---|\n'
	rows "$@"
	echo
	sim_totals
	open=$(open_parts "$@")
	[ -z "$open" ] || fail "not passed:" $open
	echo "All $# parts have passed."
}

# run_kept_parts "ALL" [--table | --continue | PART...] is run_parts with kept results. After --gate, the
# parts in $GATE take the place of ALL, and --continue is the default.
run_kept_parts() {
	local open
	part_runner=keep_part
	case ${2:-} in
	--gate) run_kept_parts "$GATE" "${3:---continue}" ;;
	--table) show_table $1 ;;
	--continue)
		open=$(open_parts $1)
		# The table also follows a failure, and decides the exit status.
		set +e
		[ -z "$open" ] || (
			set -e
			run_parts "$1" $open
		)
		set -e
		show_table $1
		;;
	*) run_parts "$@" ;;
	esac
}
