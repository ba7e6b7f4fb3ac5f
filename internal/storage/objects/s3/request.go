package s3

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/gantrymq/gantry/internal/base"
)

const (
	attempts = 6
	// firstDelay doubles with each attempt; the delays add up to between three and six seconds.
	firstDelay = 200 * time.Millisecond
	// maxSkew is the difference of clocks from which it is named as a cause of a rejection.
	// Amazon tolerates 15 minutes, others 5.
	maxSkew      = 5 * time.Minute
	maxErrorBody = 64 << 10
)

// final marks an error that another attempt would not change.
type final struct{ error }

func (f final) Unwrap() error { return f.error }

// retry calls request until it succeeds, fails for good, or has failed too often.
func (b *bucket) retry(ctx context.Context, request func(context.Context, *minio.Core) error) error {
	return b.retryWith(ctx, nil, request)
}

// retryWith is retry for a write with a condition.
func (b *bucket) retryWith(ctx context.Context, c *condition, request func(context.Context, *minio.Core) error) error {
	var err error
	for n := 0; ctx.Err() == nil; n++ {
		last := b.attempt(ctx, c, request)
		if _, isFinal := errors.AsType[final](last); last == nil || isFinal {
			return last
		}
		if ctx.Err() != nil {
			break
		}
		err = last
		if n == attempts-1 {
			return unavailable(fmt.Errorf("%d attempts failed: %w", attempts, err))
		}
		delay := firstDelay << n
		base.Sleep(ctx, delay/2+rand.N(delay/2))
	}
	if err != nil {
		return fmt.Errorf("%w, after: %w", ctx.Err(), err)
	}
	return ctx.Err()
}

// attempt makes one request, with a client of its own. That costs microseconds, and gives the
// request a transport that knows its context, which minio.Core does not pass on for a list.
func (b *bucket) attempt(ctx context.Context, c *condition, request func(context.Context, *minio.Core) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	x := &exchange{ctx: ctx, bucket: b, condition: c, watchdog: time.AfterFunc(b.timeout, cancel)}
	defer x.watchdog.Stop()
	keys, err := b.keys.get(ctx)
	if err == nil {
		x.credentials = keys
		var client *minio.Core
		if client, err = b.client(keys, x); err == nil {
			err = request(ctx, client)
		}
	}
	if err == nil {
		return nil
	}
	if response, ok := errors.AsType[minio.ErrorResponse](err); ok {
		return x.explain(response)
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return final{fmt.Errorf("%w; check the endpoint and the clock, or name the server's CA in AWS_CA_BUNDLE", err)}
	}
	if _, isFinal := errors.AsType[final](err); !isFinal && ctx.Err() != nil {
		// Not wrapped: the caller's context has not ended.
		return fmt.Errorf("nothing moved for %v (%v); check the server and the network, or raise timeout= in the URL", b.timeout, err)
	}
	return err
}

func (b *bucket) client(keys credentials.Value, transport http.RoundTripper) (*minio.Core, error) {
	client, err := minio.NewCore(b.endpoint.Host, &minio.Options{
		Creds:  credentials.NewStaticV4(keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken),
		Secure: b.endpoint.Scheme == "https", Region: b.region, BucketLookup: b.lookup, Transport: transport, MaxRetries: 1,
	})
	if err == nil {
		client.SetS3EnableDualstack(false) // private endpoints do not serve those host names
	}
	return client, err
}

// A refusal is a server's error response.
type refusal struct {
	status int
	code   string
	text   string
	// explained says that the cause is known, and is none of the request's headers.
	explained bool
}

// exists reports whether a write was rejected because of its condition. Amazon's 409 has another
// code: it says that a concurrent write has not ended yet.
func (r refusal) exists() bool {
	conflictsWithObject := r.status == http.StatusConflict && strings.Contains(r.code, "Exist")
	return r.status == http.StatusPreconditionFailed || conflictsWithObject
}

func (r refusal) unimplemented() bool {
	saysSoByCode := r.status == http.StatusBadRequest && r.code == minio.NotImplemented
	return r.status == http.StatusNotImplemented || saysSoByCode
}

func (r refusal) Error() string { return r.text }

// refused returns the response in err, or the zero value.
func refused(err error) refusal {
	r, _ := errors.AsType[refusal](err)
	return r
}

// explain turns a response into an error that says what to do, and decides about another attempt.
func (x *exchange) explain(r minio.ErrorResponse) error {
	result := refusal{status: r.StatusCode, code: r.Code, explained: true}
	again, advice := false, x.causeOf(r)
	switch status, skew := r.StatusCode, x.skew.Abs().Round(time.Second); {
	case advice != "", result.exists():
	case result.unimplemented():
		result.explained = false
	case (status == http.StatusForbidden || status == http.StatusBadRequest) && skew > maxSkew:
		advice = fmt.Sprintf("this machine's clock differs from the server's by %v; set the clock", skew)
	case r.Code == "RequestTimeTooSkewed":
		advice = "this machine's clock differs from the server's; set the clock"
	case r.Code == minio.NoSuchBucket, r.Code == minio.InvalidBucketName:
		advice = "create the bucket, or correct its name and endpoint"
		if v := x.vendor.Load(); v != nil && v.name == "cos" {
			advice += "; at Tencent the name ends with the APPID, as in messages-1250000000"
		}
	case r.Region != "" && r.Region != x.region:
		advice = "put region=" + shortText(r.Region, 40) + " into the URL"
	case status/100 == 3, r.Code == minio.AuthorizationHeaderMalformed:
		result.explained = status/100 == 3
		advice = "check endpoint= and region= in the URL"
	case r.Code == "ExpiredToken", r.Code == "TokenRefreshRequired", r.Code == "SecurityTokenExpired":
		x.keys.stale.Store(true)
		again, advice = true, "renew the credentials"
	case status == http.StatusForbidden, status == http.StatusUnauthorized:
		x.keys.stale.Store(true)
		result.explained = false
		advice = "check the credentials, that they allow s3:ListBucket, s3:GetObject, s3:PutObject and s3:DeleteObject, and that the bucket exists"
	case r.Code == "SlowDown", status == http.StatusTooManyRequests, strings.Contains(r.Code, "Throttl"):
		again, advice = true, "the server throttles; try again later"
	case status == 0, status >= 500, status == http.StatusRequestTimeout, status == http.StatusConflict,
		r.Code == "RequestTimeout", r.Code == "BadDigest", r.Code == "InvalidDigest", r.Code == "IncompleteBody":
		again = true
	default:
		result.explained = false
	}
	text := strings.TrimSpace(r.Code + ": " + r.Error() + " " + x.details.Details)
	for _, secret := range []string{x.credentials.SessionToken, x.credentials.SecretAccessKey, x.credentials.AccessKeyID} {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "***")
		}
	}
	result.text = fmt.Sprintf("the server responds %d (%s)", r.StatusCode, shortText(text, 300))
	if advice != "" {
		result.text += "; " + advice
	}
	if again {
		return result
	}
	return final{result}
}

func printable(r rune) rune {
	if !strconv.IsPrint(r) {
		return ' '
	}
	return r
}

// An exchange is the transport of one attempt. Its watchdog ends the attempt when no byte has
// moved for the timeout, so a large object may take as long as it needs on a slow line.
type exchange struct {
	ctx context.Context
	*bucket
	watchdog    *time.Timer
	condition   *condition // of a write
	credentials credentials.Value

	skew    time.Duration // of the server's clock against ours
	details errorDetails
}

func (x *exchange) RoundTrip(req *http.Request) (*http.Response, error) {
	req = x.adapt(req)
	if req.Body != nil {
		req.Body = watched{req.Body, x}
	}
	resp, err := x.transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	x.watchdog.Reset(x.timeout)
	resp.Body = watched{resp.Body, x}
	if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		x.skew = time.Until(date)
	}
	if strings.HasPrefix(resp.Header.Get("Server"), "SeaweedFS") {
		x.keepsFolders.Store(true)
	}
	if x.vendor.Load() == nil {
		x.vendor.CompareAndSwap(nil, vendorOfResponse(resp.Header))
	}
	x.noteVersioning(req, resp)
	if x.traces != nil {
		x.traces.note(req, resp)
	}
	if resp.StatusCode/100 == 2 {
		return resp, nil
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxErrorBody))
	if err != nil {
		return nil, err
	}
	// minio takes any 404 for a missing object, also that of a proxy that has lost its route.
	if resp.StatusCode == http.StatusNotFound && xml.Unmarshal(body, new(minio.ErrorResponse)) != nil {
		return nil, errNotS3
	}
	_ = xml.Unmarshal(body, &x.details) // a response need not have any
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return resp, nil
}

var errNotS3 = errors.New("the response is not that of an S3 server; check the endpoint, and any proxy in front of it")

// watched is a body whose progress holds the watchdog off.
type watched struct {
	io.ReadCloser
	x *exchange
}

func (w watched) Read(p []byte) (int, error) {
	n, err := w.ReadCloser.Read(p)
	if n > 0 {
		w.x.watchdog.Reset(w.x.timeout)
	}
	return n, err
}
