package s3test

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// A Dialect is how one vendor's servers differ.
type Dialect struct {
	Endpoint string
	Region   string      // that signatures must name; with none, signatures are not checked
	Headers  http.Header // of every response

	PathRefusal string // the code for a bucket's name in the path, if that is rejected

	Condition       string // the header line that forbids overwriting; others are ignored
	ExistsStatus    int
	ExistsCode      string
	ConditionLapses bool // it has no effect under versioning
	RefusesStandard bool // If-None-Match is not implemented

	VersionPrefix     string // of the headers for versions; empty if there are none
	OnlyMarkers       bool   // only the first version of ListObjects is known
	IgnoresLongRange  bool   // a range that exceeds the object gives all of it
	DeleteNeedsObject bool   // deleting a missing object is an error
	GoogleSignatures  bool   // they are known too, and x-goog headers cannot be mixed with x-amz
}

// The dialects. Where reports differ, each has the behaviour that is harder for a client.
var (
	Amazon = Dialect{Endpoint: "s3.example", Condition: "If-None-Match: *", ExistsStatus: 412, ExistsCode: "PreconditionFailed", VersionPrefix: "x-amz-"}
	OSS    = Dialect{
		Endpoint: "oss-cn-hangzhou.aliyuncs.com", Region: "cn-hangzhou", Headers: http.Header{"Server": {"AliyunOSS"}}, PathRefusal: "SecondLevelDomainForbidden",
		Condition: "x-oss-forbid-overwrite: true", ExistsStatus: 409, ExistsCode: "FileAlreadyExists", ConditionLapses: true, RefusesStandard: true,
		VersionPrefix: "x-oss-", IgnoresLongRange: true,
	}
	COS = Dialect{
		Endpoint: "cos.ap-guangzhou.myqcloud.com", Region: "ap-guangzhou", Headers: http.Header{"X-Cos-Request-Id": {"1"}}, PathRefusal: "PathStyleDomainForbidden",
		Condition: "x-cos-forbid-overwrite: true", ExistsStatus: 409, ExistsCode: "FileAlreadyExists", ConditionLapses: true, VersionPrefix: "x-cos-", OnlyMarkers: true,
	}
	OBS = Dialect{
		Endpoint: "obs.cn-north-4.myhuaweicloud.com", Region: "cn-north-4", Headers: http.Header{"Server": {"OBS"}}, PathRefusal: "VirtualHostDomainRequired",
		Condition: "x-obs-forbid-overwrite: true", ExistsStatus: 409, ExistsCode: "ObjectAlreadyExists", ConditionLapses: true, VersionPrefix: "x-amz-", OnlyMarkers: true,
	}
	Google = Dialect{
		Endpoint: "storage.googleapis.com", Region: "auto", Headers: http.Header{"Server": {"UploadServer"}},
		Condition: "x-goog-if-generation-match: 0", ExistsStatus: 412, ExistsCode: "PreconditionFailed", DeleteNeedsObject: true, GoogleSignatures: true,
	}
)

var authorization = regexp.MustCompile(`^(AWS4|GOOG4)-HMAC-SHA256 Credential=` + AccessKey + `/([^,]+), ?SignedHeaders=([^,]+), ?Signature=(\w+)$`)

// checkSignature returns the response to a request that is not signed rightly, or nil.
func (d *Dialect) checkSignature(r *http.Request) http.HandlerFunc {
	if d.Region == "" {
		return nil
	}
	m := authorization.FindStringSubmatch(r.Header.Get("Authorization"))
	if m == nil || m[1] == "GOOG4" && !d.GoogleSignatures {
		return Refuse(http.StatusBadRequest, "InvalidArgument")
	}
	scheme, scope, signed := m[1], m[2], strings.Split(m[3], ";")
	prefix, service := "x-amz-", "/s3/aws4_request"
	if scheme == "GOOG4" {
		prefix, service = "x-goog-", "/storage/goog4_request"
	}
	for name := range r.Header {
		name = strings.ToLower(name)
		if d.GoogleSignatures && (strings.HasPrefix(name, "x-amz-") || strings.HasPrefix(name, "x-goog-")) && !strings.HasPrefix(name, prefix) {
			return Refuse(http.StatusBadRequest, "ExcessHeaderValues")
		}
		if strings.HasPrefix(name, "x-") && !slices.Contains(signed, name) {
			return Refuse(http.StatusForbidden, "AccessDenied")
		}
	}
	path, _, _ := strings.Cut(r.URL.RequestURI(), "?")
	lines := []string{r.Method, path, strings.ReplaceAll(r.URL.Query().Encode(), "+", "%20")}
	for _, name := range signed {
		lines = append(lines, name+":"+r.Header.Get(name)+map[string]string{"host": r.Host}[name])
	}
	lines = append(lines, "", m[3], r.Header.Get(prefix+"content-sha256"))
	text := fmt.Sprintf("%s-HMAC-SHA256\n%s\n%s\n%x", scheme, r.Header.Get(prefix+"date"), scope, sha256.Sum256([]byte(strings.Join(lines, "\n"))))
	key := []byte(scheme + SecretKey)
	for _, part := range append(strings.Split(scope, "/"), text) {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(part))
		key = h.Sum(nil)
	}
	if fmt.Sprintf("%x", key) != m[4] || !strings.HasSuffix(scope, "/"+d.Region+service) {
		return Refuse(http.StatusForbidden, "SignatureDoesNotMatch")
	}
	return nil
}
