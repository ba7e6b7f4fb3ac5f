// Package msgtext prints messages as text, JSON lines and CSV, and parses JSON
// lines, CSV and the times that commands accept. It opens no store.
package msgtext
