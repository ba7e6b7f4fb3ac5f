#!/bin/sh
# Builds static binaries for Linux and their checksums into DIR (default: dist).
# The same commit and Go version give the same bytes.
set -eu
mkdir -p "${1:-dist}"
out=$(cd "${1:-dist}" && pwd)
cd "$(dirname "$0")/.."
for arch in amd64 arm64; do
	CGO_ENABLED=0 GOOS=linux GOARCH=$arch go build -trimpath -ldflags '-s -w' -o "$out/gantry-linux-$arch" ./cmd/gantry
done
cd "$out"
sha256sum gantry-linux-amd64 gantry-linux-arm64 >SHA256SUMS
cat SHA256SUMS
