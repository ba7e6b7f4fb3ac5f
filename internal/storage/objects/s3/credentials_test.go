package s3

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// issuer is every service that issues credentials, for an hour, and a bucket that notes who signs.
type issuer struct {
	signer atomic.Value
	issued atomic.Int32
	down   atomic.Bool
}

func (i *issuer) serve(w http.ResponseWriter, r *http.Request) {
	expiry := time.Now().Add(time.Hour).Format(time.RFC3339)
	issue := func(source string) {
		fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":"%s%d","SecretAccessKey":"s","Token":"t","Expiration":%q}`, source, i.issued.Add(1), expiry)
	}
	switch path := r.URL.Path; {
	case strings.HasPrefix(path, "/bucket/"):
		i.signer.Store(regexp.MustCompile(`Credential=(\w+)`).FindStringSubmatch(r.Header.Get("Authorization"))[1])
		w.WriteHeader(http.StatusNoContent)
	case i.down.Load():
		w.WriteHeader(http.StatusServiceUnavailable)
	case path == "/sts" && r.FormValue("WebIdentityToken") == "token":
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult><Credentials>
			<AccessKeyId>web</AccessKeyId><SecretAccessKey>s</SecretAccessKey><Expiration>%s</Expiration>
			</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, expiry)
	case path == "/container" && r.Header.Get("Authorization") == "token":
		issue("container")
	case strings.HasSuffix(path, "/role"):
		issue("instance")
	case strings.HasPrefix(path, "/latest/"):
		fmt.Fprint(w, "role")
	}
}

func withoutKeys(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "")
	t.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://127.0.0.1:1")
	t.Setenv("AWS_ENDPOINT_URL_STS", "http://127.0.0.1:1/sts")
}

func profile(name, key string) string {
	return fmt.Sprintf("[%s]\naws_access_key_id = %s\naws_secret_access_key = s\n", name, key)
}

func TestSourcesOfCredentials(t *testing.T) {
	token, file := tempFile(t, "token"), tempFile(t, profile("default", "file")+profile("other", "other"))
	const container = "AWS_CONTAINER_CREDENTIALS_FULL_URI=http://127.0.0.1:1/container"
	for _, c := range []struct {
		env              []string
		parameters, want string
	}{
		{[]string{"AWS_ACCESS_KEY_ID=env", "AWS_SECRET_ACCESS_KEY=s", "AWS_SHARED_CREDENTIALS_FILE=" + file}, "", "env"},
		{[]string{"AWS_SHARED_CREDENTIALS_FILE=" + file}, "", "file"},
		{[]string{"AWS_SHARED_CREDENTIALS_FILE=" + file, "AWS_PROFILE=other"}, "", "other"},
		{[]string{"AWS_WEB_IDENTITY_TOKEN_FILE=" + token, "AWS_ROLE_ARN=arn", "AWS_SHARED_CREDENTIALS_FILE=" + file}, "", "web"},
		{[]string{container, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=" + token}, "", "container1"},
		{nil, "&credentials=instance", "instance1"},
		{nil, "", "no credentials were found"},
		{[]string{container}, "&credentials=instance", "contradicts"},
		{[]string{"AWS_ACCESS_KEY_ID=env"}, "", "set both"},
		{[]string{"AWS_SHARED_CREDENTIALS_FILE=" + file, "AWS_PROFILE=none"}, "", `the profile "none"`},
		{[]string{"AWS_SHARED_CREDENTIALS_FILE=" + tempFile(t, "[default]\n"+secretKey)}, "", "unusable"},
	} {
		t.Run(c.want, func(t *testing.T) {
			withoutKeys(t)
			for _, pair := range c.env {
				name, value, _ := strings.Cut(pair, "=")
				t.Setenv(name, value)
			}
			var i issuer
			inBubble(t, c.parameters, i.serve, func(t *testing.T, b *bucket) {
				err := b.Delete(t.Context(), "a")
				if err == nil && i.signer.Load() != c.want {
					t.Errorf("%v has signed", i.signer.Load())
				}
				if err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), secretKey) || strings.Contains(err.Error(), "get credentials")) {
					t.Error(err)
				}
			})
		})
	}
}

func (i *issuer) wantSigner(t *testing.T, b *bucket, after time.Duration, want string) {
	t.Helper()
	time.Sleep(after)
	if err := b.Delete(t.Context(), "a"); err != nil || i.signer.Load() != want {
		t.Errorf("%v has signed, %v; want %s", i.signer.Load(), err, want)
	}
}

func TestCredentialsAreRenewed(t *testing.T) {
	withoutKeys(t)
	var i issuer
	inBubble(t, "&credentials=instance", i.serve, func(t *testing.T, b *bucket) {
		i.wantSigner(t, b, 0, "instance1")
		i.wantSigner(t, b, 20*time.Minute, "instance1")
		i.down.Store(true)
		i.wantSigner(t, b, 20*time.Minute, "instance1")
		i.down.Store(false)
		i.wantSigner(t, b, 5*time.Minute, "instance2")
	})
	file := tempFile(t, profile("default", "old"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	inBubble(t, "", i.serve, func(t *testing.T, b *bucket) {
		i.wantSigner(t, b, 0, "old")
		must(t, os.WriteFile(file, []byte(profile("default", "new")), 0o600))
		i.wantSigner(t, b, rereadInterval, "new")
	})
}
