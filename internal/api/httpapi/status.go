package httpapi

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base/malformed"
)

var errEncoding = bad("Content-Encoding", "only gzip is supported")

// These kinds of errors are this edge's own.
const (
	notFound           gateway.Kind = "NOT_FOUND"
	requestTimeout     gateway.Kind = "REQUEST_TIMEOUT"
	preconditionFailed gateway.Kind = "PRECONDITION_FAILED"
)

// statuses has the HTTP status for each kind of error that is no 400. Shippers repeat a request after 408, 429
// and 5xx, and drop it after any other.
var statuses = map[gateway.Kind]int{
	gateway.Unauthorized:                  http.StatusUnauthorized,
	gateway.Forbidden:                     http.StatusForbidden,
	gateway.TopicNotFound:                 http.StatusNotFound,
	gateway.ConsumerGroupNotFound:         http.StatusNotFound,
	gateway.InvalidReceiptHandle:          http.StatusGone,
	gateway.MessageBodyTooLarge:           http.StatusRequestEntityTooLarge,
	gateway.MessagePropertiesTooLarge:     http.StatusRequestEntityTooLarge,
	gateway.PayloadTooLarge:               http.StatusRequestEntityTooLarge,
	gateway.LiteTopicQuotaExceeded:        http.StatusTooManyRequests,
	gateway.LiteSubscriptionQuotaExceeded: http.StatusTooManyRequests,
	gateway.TooManyRequests:               http.StatusTooManyRequests,
	gateway.HANotAvailable:                http.StatusServiceUnavailable,
	gateway.MasterPersistenceTimeout:      http.StatusGatewayTimeout,
	gateway.SlavePersistenceTimeout:       http.StatusGatewayTimeout,
	gateway.ProxyTimeout:                  http.StatusGatewayTimeout,
	gateway.InternalServerError:           http.StatusInternalServerError,
	requestTimeout:                        http.StatusRequestTimeout,
}

// advice ends the errors of a status. gRPC's clients, for which their texts are written, know what to do.
var advice = map[int]string{
	http.StatusUnauthorized:       "; give a user and its password by basic authentication, as curl -u does",
	http.StatusGone:               "; the message is settled already, or will be redelivered with a new receipt",
	http.StatusServiceUnavailable: "; try again, here or at another server",
	http.StatusGatewayTimeout:     "; try again, which may store a duplicate",
}

// A failure is what a client is told of an error.
type failure struct {
	status int
	code   gateway.Kind
	text   string
}

func (s *subject) failureOf(err error) failure {
	kind := gateway.KindOf(err)
	status := cmp.Or(statuses[kind], http.StatusBadRequest)
	switch {
	case errors.Is(err, errEncoding):
		status = http.StatusUnsupportedMediaType
	case errors.Is(err, errKeyReused):
		status = http.StatusUnprocessableEntity
	case gateway.IsUnavailable(err):
		status = http.StatusServiceUnavailable
	case status == http.StatusGone && malformed.Of(err) != nil:
		status = http.StatusBadRequest
	}
	f := failure{status, kind, gateway.TextOf(err)}
	f.text = s.reword(err, f) + advice[status]
	return f
}

// bad rejects a request for the form of a field.
func bad(field, format string, args ...any) error {
	return badAs(gateway.BadRequest, field, format, args...)
}

// badAs is bad for a field that has a code of its own.
func badAs(code gateway.Kind, field, format string, args ...any) error {
	return malformed.In(field, gateway.Reject(code, field+": "+format, args...))
}

func tooLarge(format string, args ...any) error {
	return gateway.Reject(gateway.PayloadTooLarge, format+"; send smaller batches", args...)
}

// turnAway responds to a request that reaches no route.
func turnAway(w http.ResponseWriter, status int, code gateway.Kind, text string) {
	out := response{w: w}
	defer out.close()
	out.beginWith(failure{status, code, text})
	out.end()
}
