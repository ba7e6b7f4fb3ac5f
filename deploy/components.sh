#!/usr/bin/env bash
# Usage: deploy/components.sh PROGRAM VERSION [DEBIAN]
# Prints the components of a built gantry as CycloneDX JSON: Go's library and each module that
# the program links. With DEBIAN, the directory that image.sh has filled for an architecture,
# it prints those of the image, which adds Debian's packages.
set -euo pipefail

if (($# < 2 || $# > 3)); then
	sed -n '2s/^# //p' "$0" >&2
	exit 2
fi

# components prints the type, name, version and package URL of each component.
components() {
	go version -m "$1" | awk '
		NR == 1 { print "library stdlib", $NF, "pkg:golang/stdlib@" substr($NF, 3) }
		$1 == "dep" { print "library", $2, $3, "pkg:golang/" $2 "@" $3 }' || return
	[ -z "$2" ] || awk '
		$1 == "Package:" { name = $2 }
		$1 == "Version:" { print "application", name, $2, "pkg:deb/debian/" name "@" $2 }' "$2"/usr/share/doc/*/version
}

list=$(components "$1" "${3:-}")
kind=application
[ -z "${3:-}" ] || kind=container
awk -v kind=$kind -v version="$2" '
	BEGIN {
		print "{\n  \"bomFormat\": \"CycloneDX\",\n  \"specVersion\": \"1.5\",\n  \"version\": 1,"
		printf "  \"metadata\": {\"component\": {\"type\": \"%s\", \"name\": \"gantry\", \"version\": \"%s\"}},\n  \"components\": [", kind, version
	}
	{
		gsub(/\+/, "%2B", $4)
		printf "%s\n    {\"type\": \"%s\", \"name\": \"%s\", \"version\": \"%s\", \"purl\": \"%s\"}", (NR > 1 ? "," : ""), $1, $2, $3, $4
	}
	END { print "\n  ]\n}" }' <<<"$list"
