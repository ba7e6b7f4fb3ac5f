// Package remark names the remarks of responses that a peer compares, where the protocol
// has no code for a case. They are part of the protocol: all peers, Java brokers too,
// use the same bytes. The text of a Go error may be reworded; these texts may not.
package remark

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// StaleHandle is the whole remark of a SUCCESS response to an ack or a change of the
// invisible time that had no effect. Only a Gantry broker sends it.
const StaleHandle = "the receipt handle is expired or unknown"

// ShortenedHandle is the whole remark of NO_MESSAGE for a handle that has not expired by its own
// times, but whose message is redelivered. Only a Gantry broker sends it.
const ShortenedHandle = "a change has shortened the invisible time of this receipt handle, and the message is redelivered"

// RecallTooLate is the remark of ILLEGAL_OPERATION for the recall of a timer whose time has come.
const RecallTooLate = "recall failed, timestamp invalid"

// TooFewInSync is the remark of SYSTEM_ERROR for a message that was not stored because the
// in-sync set is smaller than minInSyncReplicas.
const TooFewInSync = "in-sync replicas not enough"

// CannotBegin begins the remark of SYSTEM_ERROR for a request of a group whose first offset in a queue
// cannot be made durable. Only a Gantry broker sends it.
const CannotBegin = "the group's first offset cannot be saved"

// CannotWrite follows CannotBegin if the cause is the broker's own disk.
const CannotWrite = "the broker cannot write to its disk"

// NoRoom begins the remark of SYSTEM_ERROR for a message that was not stored, as a rule because a disk is full.
const NoRoom = "create mapped file failed, server is busy or broken"

// Draining follows the name of a broker in the remark of NO_PERMISSION for a send that another broker should take.
const Draining = "is draining and takes no new messages"

// These are part of the remark of SYSTEM_ERROR for a feature that the broker's settings switch off.
const (
	NoSQL    = "The broker does not support consumer to filter message by SQL92"
	NoTimers = "accurate timer message is not enabled"
)

var maxDelay = regexp.MustCompile(`max delay (\d{1,12})ms`)

// MaxDelay returns the limit that a broker names when it rejects a message for too long a delay.
func MaxDelay(remark string) (time.Duration, bool) {
	found := maxDelay.FindStringSubmatch(remark)
	if found == nil {
		return 0, false
	}
	ms, _ := strconv.ParseInt(found[1], 10, 64) // it has only a few digits
	return time.Duration(ms) * time.Millisecond, true
}

// These remarks reject a request that has no credentials.
const (
	NoAccessKey = "No accessKey is configured" // with an ACL file; a Java broker adds text around it
	NoUserName  = "username cannot be null."   // with users and policies
)

// These remarks reject a request that is signed with a wrong password.
const (
	BadSecretKey = "Check signature failed for accessKey=" // with an ACL file; the key follows
	BadPassword  = "check signature failed."               // with users and policies
)

// NoUsersYet is the remark of SERVICE_NOT_AVAILABLE for a user that a new or wiped server does not know.
const NoUsersYet = "this server has not copied the users from a master yet; try again"

// OtherList is part of the remark with which a controller rejects a peer that has another list of machines.
const OtherList = "its list of machines is"

// NoProducerGroup returns the remark of SYSTEM_ERROR for a producer group that has no
// connection to the broker.
func NoProducerGroup(group string) string { return "the producer group[" + group + "] not exist" }

// NoGroupOffset returns part of the remark of SYSTEM_ERROR with which a Java 4.x broker
// refuses to reset a group that lacks an offset in some queue.
func NoGroupOffset(group string) string { return "<" + group + "> not exist" }

// IsSystemError reports whether err wraps a SYSTEM_ERROR response whose remark contains text.
func IsSystemError(err error, text string) bool {
	e, ok := errors.AsType[*remoting.Error](err)
	return ok && e.Code == remoting.CodeSystemError && strings.Contains(e.Remark, text)
}
