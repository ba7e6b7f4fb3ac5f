package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// rereadInterval is how long credentials without an expiry are used before their file is read again.
const rereadInterval = time.Minute

var errNoCredentials = errors.New("no credentials were found; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, " +
	"or add credentials=instance to the URL for the role of an EC2 instance")

// keyring keeps the current credentials, and renews them half way to their expiry.
type keyring struct {
	client   *http.Client
	instance bool

	stale   atomic.Bool   // the server has rejected them
	lock    chan struct{} // a mutex whose waiters follow their contexts
	value   credentials.Value
	renewAt time.Time
}

func (k *keyring) get(ctx context.Context) (credentials.Value, error) {
	select {
	case k.lock <- struct{}{}:
		defer func() { <-k.lock }()
	case <-ctx.Done():
		return credentials.Value{}, context.Cause(ctx)
	}
	now := time.Now()
	if !k.stale.Swap(false) && now.Before(k.renewAt) {
		return k.value, nil
	}
	value, err := k.fetch(ctx)
	switch {
	case err != nil && now.Before(k.value.Expiration):
		k.renewAt = time.Now().Add(min(rereadInterval, time.Until(k.value.Expiration)))
	case err != nil:
		return credentials.Value{}, err
	case value.Expiration.IsZero():
		k.value, k.renewAt = value, now.Add(rereadInterval)
	default:
		k.value, k.renewAt = value, now.Add(value.Expiration.Sub(now)/2)
	}
	return k.value, nil
}

// fetch asks the first source that is configured, in the order of Amazon's SDKs. A source that
// fails is an error: the next one might name somebody else.
func (k *keyring) fetch(ctx context.Context) (credentials.Value, error) {
	cc := &credentials.CredContext{Client: k.client, Context: ctx}
	role := func(source, endpoint string) (credentials.Value, error) {
		value, err := (&credentials.IAM{Endpoint: endpoint}).RetrieveWithCredContext(cc)
		if err == nil && value.SecretAccessKey == "" {
			err = errors.New("the response has no key")
		}
		if err != nil {
			err = fmt.Errorf("get credentials from %s: %w", source, err)
		}
		return value, err
	}
	webIdentity := os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != ""
	container := cmp.Or(os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"), os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")) != ""
	// credentials.IAM looks at the same variables, and asks the instance only if none is set.
	if k.instance && (webIdentity || container) {
		return credentials.Value{}, final{errors.New("credentials=instance contradicts AWS_WEB_IDENTITY_TOKEN_FILE or AWS_CONTAINER_CREDENTIALS_*; remove one of them")}
	}
	if k.instance {
		return role("the instance metadata service", os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"))
	}
	value, _ := new(credentials.EnvAWS).RetrieveWithCredContext(cc)
	if (value.AccessKeyID == "") != (value.SecretAccessKey == "") {
		return credentials.Value{}, final{errors.New("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither")}
	}
	if value.AccessKeyID != "" {
		return value, nil
	}
	if webIdentity {
		return role("the token in AWS_WEB_IDENTITY_TOKEN_FILE", os.Getenv("AWS_ENDPOINT_URL_STS"))
	}
	value, err := new(credentials.FileAWSCredentials).RetrieveWithCredContext(cc)
	switch {
	case err == nil && value.AccessKeyID != "":
		return value, nil
	case container && os.Getenv("AWS_PROFILE") == "":
		return role("the container's credentials service", "")
	case errors.Is(err, fs.ErrPermission):
		return value, final{fmt.Errorf("read the credentials: %w", err)}
	case err == nil || errors.Is(err, fs.ErrNotExist):
		return value, final{errNoCredentials}
	}
	// The parser's error may quote a line with a secret.
	return value, final{fmt.Errorf("the profile %q in ~/.aws or AWS_SHARED_CREDENTIALS_FILE is missing or unusable (check it with `aws configure list`): %w",
		cmp.Or(os.Getenv("AWS_PROFILE"), "default"), errNoCredentials)}
}
