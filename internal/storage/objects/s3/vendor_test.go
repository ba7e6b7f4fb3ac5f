package s3

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/storage/objects/s3/s3test"
)

var dialects = map[string]s3test.Dialect{"oss": s3test.OSS, "cos": s3test.COS, "obs": s3test.OBS, "gcs": s3test.Google}

func openAt(t *testing.T, handler http.Handler, url string) objects.Store {
	store, err := Open(s3test.Serve(t, handler), url)
	must(t, err)
	return store
}

// wantProtected creates an object, and fails unless it then cannot be overwritten.
func wantProtected(t *testing.T, store objects.Store) {
	t.Helper()
	must(t, store.Create(t.Context(), "A+1/%a=", []byte("first")))
	if err := store.Create(t.Context(), "A+1/%a=", []byte("second")); !errors.Is(err, objects.ErrExists) {
		t.Errorf("a second Create: %v", err)
	}
	if got := objectstest.Walk(t, store, ""); fmt.Sprint(got) != "[A+1/%a=]" {
		t.Errorf("the store has %q", got)
	}
}

func TestVendorsWorkFromTheirEndpoints(t *testing.T) {
	for name, d := range dialects {
		t.Run(name, func(t *testing.T) {
			objectstest.Run(t, func(t *testing.T) objects.Store {
				s := s3test.New(d)
				s.PageSize = 2
				return openAt(t, s, d.URL())
			})
		})
	}
}

func TestVendorsThatHonourAnotherHeader(t *testing.T) {
	for name, d := range dialects {
		for _, condition := range []string{"If-None-Match: *", map[string]string{"obs": "x-amz-forbid-overwrite: true"}[name]} {
			synctest.Test(t, func(t *testing.T) {
				d.Condition, d.RefusesStandard = condition, false
				store := openAt(t, s3test.New(d), d.URL())
				if condition != "" {
					wantProtected(t, store)
				} else if err := store.Create(t.Context(), "a", nil); !errors.Is(err, objects.ErrOverwrites) {
					t.Errorf("%s without any condition: %v", name, err)
				}
			})
		}
	}
}

func TestVendorsUnderOtherNames(t *testing.T) {
	for name, d := range dialects {
		region := "&region=" + d.Region
		for how, c := range map[string]struct {
			endpoint string
			silent   bool // no response shows the vendor
		}{
			"recognised":         {"gateway.example&addressing=virtual" + region, false},
			"hidden":             {"gateway.example&addressing=virtual" + region, true},
			"named":              {"gateway.example&vendor=" + name + region, true},
			"a custom domain":    {"files.example&addressing=domain" + region, false},
			"the bucket's own":   {"bucket." + d.Endpoint, false},
			"a token is present": {d.Endpoint, false},
		} {
			t.Run(name+"/"+how, func(t *testing.T) {
				if strings.Contains(how, "token") {
					t.Setenv("AWS_SESSION_TOKEN", "token")
				}
				synctest.Test(t, func(t *testing.T) {
					s := s3test.New(d)
					if s.Domain = "files.example"; c.silent {
						s.Headers = nil
					}
					wantProtected(t, openAt(t, s, "s3://bucket/p?endpoint=http://"+c.endpoint))
					if _, ok := s.Objects["p/A+1/%a="]; !ok {
						t.Errorf("the bucket has %q", s.Objects)
					}
				})
			})
		}
	}
}

func TestEndpointsOfVendors(t *testing.T) {
	for endpoint, want := range map[string]string{
		"oss-cn-hangzhou.aliyuncs.com":                              "oss cn-hangzhou virtual",
		"OSS-ap-southeast-1-internal.aliyuncs.com":                  "oss ap-southeast-1 virtual",
		"s3.oss-cn-beijing.aliyuncs.com":                            "oss cn-beijing virtual",
		"cn-hangzhou.oss.aliyuncs.com":                              "oss cn-hangzhou virtual",
		"oss-accelerate-overseas.aliyuncs.com":                      "oss us-east-1 virtual",
		"cos-internal.ap-beijing.tencentcos.cn":                     "cos ap-beijing virtual",
		"my-bucket.cos.ap-beijing.myqcloud.com":                     "cos ap-beijing virtual",
		"my-bucket.oss-cn-beijing.aliyuncs.com":                     "oss cn-beijing virtual",
		"obs.eu-west-101.myhuaweicloud.eu:443":                      "obs eu-west-101 virtual",
		"obs.cn-north-4.myhuaweicloud.com&addressing=path&region=r": "obs r path",
		"storage.googleapis.com":                                    "gcs auto auto",
		"10.0.0.1:9000&vendor=cos":                                  "cos us-east-1 auto",
		"myqcloud.com.example":                                      " us-east-1 auto",
	} {
		l, err := parseLocation("s3://my-bucket?endpoint=" + endpoint)
		must(t, err)
		name, addressing := "", map[minio.BucketLookupType]string{minio.BucketLookupAuto: "auto", minio.BucketLookupDNS: "virtual", minio.BucketLookupPath: "path"}[l.lookup]
		if l.named != nil {
			name = l.named.name
		}
		if got := name + " " + l.region + " " + addressing; got != want {
			t.Errorf("%s: %s, want %s", endpoint, got, want)
		}
	}
}

func TestErrorsNameTheirCause(t *testing.T) {
	refuse := func(status int, elements string) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<Error>"+elements+"</Error>", status) })
	}
	for _, c := range []struct {
		advice  string
		handler http.Handler
	}{
		{"addressing=virtual", s3test.New(s3test.OSS)},
		{"addressing=virtual", s3test.New(s3test.COS)},
		{"addressing=virtual", s3test.New(s3test.OBS)},
		{"storage class", s3test.Refuse(403, "InvalidObjectState")},
		{"addressing=domain", s3test.Refuse(400, "PublicEndpointForbidden")},
		{"suspended", s3test.Refuse(403, "UserDisable")},
		{"retention rule", s3test.Refuse(409, "FileImmutable")},
		{"differs from the server's; set the clock", s3test.Refuse(403, "RequestTimeTooSkewed")},
		{"kms:Decrypt", s3test.Refuse(400, "KMS.DisabledException")},
		{"kms:Decrypt", refuse(403, "<Code>AccessDenied</Code><Message>User: u is not authorized to perform: kms:GenerateDataKey on resource: k</Message>")},
		{"kms:Decrypt", refuse(403, "<Code>AccessDenied</Code><Details>Permission denied on Cloud KMS key.</Details>")},
		{"endpoint=oss-cn-beijing.aliyuncs.com", refuse(403, "<Code>AccessDenied</Code><Endpoint>oss-cn-beijing.aliyuncs.com</Endpoint>")},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			for call, err := range objectstest.Errors(t.Context(), openAt(t, c.handler, "s3://bucket?endpoint=http://gateway.example"), "a") {
				if err == nil || !strings.Contains(err.Error(), c.advice) || strings.Contains(err.Error(), "check the credentials") || time.Since(began) > 0 {
					t.Errorf("%s: %v after %v; want %q at once", call, err, time.Since(began), c.advice)
				}
			}
		})
	}
}

// The probe tries several headers, and none of their rejections may hide that the key is wrong.
func TestWrongKeyAtAVendor(t *testing.T) {
	t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
	for name, d := range dialects {
		synctest.Test(t, func(t *testing.T) {
			err := openAt(t, s3test.New(d), d.URL()).Create(t.Context(), "a", nil)
			if err == nil || errors.Is(err, objects.ErrOverwrites) || !strings.Contains(err.Error(), "check the credentials") {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestVersioningThatEndsTheConditionStopsWrites(t *testing.T) {
	for _, d := range []s3test.Dialect{s3test.OSS, s3test.COS, s3test.OBS} {
		for _, suspended := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				s := s3test.New(d)
				running := openAt(t, s, d.URL())
				wantProtected(t, running)
				if s.Versioning = true; suspended { // no response shows it, and the next probe has to
					s.VersionPrefix = ""
					time.Sleep(probeInterval)
				}
				for _, store := range []objects.Store{running, running, openAt(t, s, d.URL())} {
					if err := store.Create(t.Context(), "b", nil); !errors.Is(err, objects.ErrOverwrites) || !strings.Contains(err.Error(), "versioning") || strings.Contains(err.Error(), "upgrade") {
						t.Errorf("%s: %v", d.Endpoint, err)
					}
				}
				if err := running.Create(t.Context(), "A+1/%a=", []byte("other")); err == nil || string(s.Objects["p/A+1/%a="]) != "first" {
					t.Errorf("%s: the object is overwritten: %v", d.Endpoint, err)
				}
				s.Versioning = false
				time.Sleep(probeInterval)
				must(t, running.Create(t.Context(), "c", nil))
			})
		}
	}
}

func TestVersioningIsRecognised(t *testing.T) {
	for _, d := range []s3test.Dialect{s3test.Amazon, s3test.Google} {
		for _, versioning := range []bool{false, true} {
			for _, mayAsk := range []bool{false, true} {
				synctest.Test(t, func(t *testing.T) {
					s := s3test.New(d)
					s.Versioning = versioning
					store := objects.Sub(openAt(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
						if r.URL.Query().Has("versioning") && !mayAsk {
							s3test.Refuse(403, "AccessDenied")(w, r)
						} else {
							s.ServeHTTP(w, r)
						}
					}), d.URL()), "sub")
					want := func(known bool) {
						t.Helper()
						if got, err := objects.Versioned(t.Context(), store); (err == nil) != known || got != (known && versioning) {
							t.Errorf("%s, versioning %v, may ask %v: %v, %v", d.Endpoint, versioning, mayAsk, got, err)
						}
					}
					want(mayAsk)
					must(t, errors.Join(store.Create(t.Context(), "a", nil), store.Delete(t.Context(), "a")))
					want(mayAsk || d.VersionPrefix != "")
				})
			}
		}
	}
}

func TestLookUpTransfersNoLongListing(t *testing.T) {
	for _, d := range []s3test.Dialect{s3test.Amazon, s3test.OBS} {
		for _, n := range []int{100, 10_000} {
			synctest.Test(t, func(t *testing.T) {
				s := s3test.New(d)
				for i := range n {
					s.Objects[fmt.Sprintf("p/%019d.seg", 10*i)] = nil
				}
				store := openAt(t, s, d.URL())
				for range 2 { // the first finds out how the server lists
					s.Listed = 0
					for info, err := range store.List(t.Context(), "", fmt.Sprintf("%019d", 5*n-5)) {
						if want := fmt.Sprintf("%019d.seg", 5*n); err != nil || info.Name != want {
							t.Errorf("got %v, %v; want %s", info, err, want)
						}
						break
					}
				}
				if s.Listed != objects.FirstPage {
					t.Errorf("%s: %d of %d names were sent", d.Endpoint, s.Listed, n)
				}
			})
		}
	}
}
