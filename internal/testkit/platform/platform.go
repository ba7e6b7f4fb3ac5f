// Package platform lets tests pass on Windows, and under Wine.
package platform

import (
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// SkipUnderWine skips the test under Wine, but not on Windows. lacks names what Wine lacks.
func SkipUnderWine(tb testing.TB, lacks string) {
	tb.Helper()
	if isWine() {
		tb.Skip("Wine lacks", lacks)
	}
}

// Slashed returns a text with slashes in its paths, also in quoted ones. On Windows it replaces
// every backslash, so apply it to both sides of a comparison. Elsewhere it changes nothing.
func Slashed(text string) string {
	if runtime.GOOS != "windows" {
		return text
	}
	return filepath.ToSlash(strings.ReplaceAll(text, `\\`, `\`))
}

// Contains is strings.Contains for a text with paths of the system.
func Contains(text, part string) bool {
	return strings.Contains(text, part) || strings.Contains(Slashed(text), Slashed(part))
}
