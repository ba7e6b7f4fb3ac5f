# Finds what a change has touched, for the parts of .ci/run that check only that. .ci/run sources
# this after lib.sh.
#
# A part that passes in a clean tree leaves an empty file PART/COMMIT in this directory.
passed=$cache/passed

# base_of PART prints the commit from which the part counts changes. That is GANTRY_BASE, or else the
# newest commit of this branch at which the part has passed on this machine. Without one, it is the
# commit at which the branch has left origin, and at the latest the parent of HEAD.
base_of() {
	local commit=${GANTRY_BASE:-}
	if [ -z "$commit" ]; then
		for commit in $(git rev-list HEAD) $(git merge-base HEAD~ origin/HEAD 2>/dev/null || echo HEAD~); do
			[ ! -e "$passed/$1/$commit" ] || break
		done
	fi
	# If git lacks the commit, as it does "none" or the parent in a shallow clone, the base is the empty tree. Then every file has changed.
	git rev-parse --verify --quiet "$commit^{commit}" || git hash-object -t tree /dev/null
}

# changed_files [PATHSPEC]... prints those that differ from the part's base, also if they are not committed.
changed_files() {
	git diff --name-only --no-renames "$base" -- "$@"
	git ls-files --others --exclude-standard -- "$@"
}

# has_changed PATHSPEC... succeeds if such a file has changed, or if a script of the checks has.
has_changed() {
	[ -z "$(changed_files .ci/{go,run,lib.sh,changes.sh})$(changed_files "$@")" ] || return 0
	echo "unchanged since ${base:0:8}: $*"
	return 1
}

# changed_packages [--importers] prints the packages that have a changed file. The flag adds those that import one of them
# directly, also in their tests. A file belongs to the nearest package above it, unless that is the root or the file is a page.
changed_packages() {
	changed_files . ':!*.md' >"$work/changed" || return
	go list -tags sim -f '{{.ImportPath}} {{join .Imports " "}} {{join .TestImports " "}} {{join .XTestImports " "}}' ./... >"$work/imports" || return
	awk -v module="$(go list -m)" -v importers="${1:-}" '
		FILENAME == ARGV[1] { imports[$1] = $0; next }
		$0 == "go.mod" { all = 1 }
		/^[^\/]*\.go$/ { changed[module] }
		{
			for (dir = $0; sub(/\/[^\/]*$/, "", dir);) {
				if ((module "/" dir) in imports) {
					changed[module "/" dir]
					break
				}
			}
		}
		END {
			for (package in imports) {
				count = split(imports[package], named, " ") # the package itself, and then its imports
				for (i = importers ? count : 1; i > 0; i--) {
					if (all || named[i] in changed) {
						print package
						break
					}
				}
			}
		}' "$work/imports" "$work/changed" | sort
}

# check_changes PART calls the part with its base, and records a pass.
check_changes() {
	local base commit status
	base=$(base_of "$1") && commit=$(git rev-parse HEAD) || return
	! is_changed || commit=
	call_part "$1"
	status=$?
	# With GANTRY_BASE, the part may have left out changes that nothing has checked.
	if ((status == 0)) && [[ $commit && ${GANTRY_BASE:-none} == none ]]; then
		mkdir -p "$passed/$1" && touch "$passed/$1/$commit"
	fi
	return $status
}
part_runner=check_changes
