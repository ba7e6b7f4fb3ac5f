package s3

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// A vendor is a cloud whose S3 protocol differs from Amazon's.
type vendor struct {
	name  string // the value of the parameter vendor
	title string
	// hosts matches the vendor's endpoints, and region finds the region in one.
	hosts, region *regexp.Regexp
	// A response is the vendor's if it has the header mark, or its header Server has the value server.
	mark, server string
	// virtual says that the vendor rejects a bucket's name in the path.
	virtual bool
	// conditions are tried in their order, and before the standard one.
	conditions []*condition
}

// A condition is a header with which a write fails if the object exists.
type condition struct {
	header, value string
	// lapses says that the header loses its effect, silently, when the bucket gets versioning.
	lapses bool
	// goog4 says that the request is signed in Google's spelling.
	goog4 bool
}

var standardCondition = &condition{header: "If-None-Match", value: "*"}

func forbidOverwrite(prefix string) *condition {
	return &condition{header: prefix + "-forbid-overwrite", value: "true", lapses: true}
}

var (
	google = &vendor{
		name: "gcs", title: "Google Cloud Storage", mark: "X-Guploader-Uploadid", server: "UploadServer",
		hosts: regexp.MustCompile(`\.googleapis\.com$`),
		// Google rejects a request with both x-amz and x-goog headers. A gateway may know only Amazon's signature.
		conditions: []*condition{
			{header: "x-goog-if-generation-match", value: "0", goog4: true},
			{header: "x-goog-if-generation-match", value: "0"},
		},
	}
	vendors = []*vendor{
		{
			name: "oss", title: "Alibaba OSS", mark: "X-Oss-Request-Id", server: "AliyunOSS", virtual: true,
			hosts:      regexp.MustCompile(`\.aliyuncs\.com$`),
			region:     regexp.MustCompile(`(?:^|\.)(?:oss-)?([a-z]{2,3}-[a-z0-9-]+?)(?:-internal|\.oss)?\.aliyuncs\.com$`),
			conditions: []*condition{forbidOverwrite("x-oss")},
		},
		{
			name: "cos", title: "Tencent COS", mark: "X-Cos-Request-Id", server: "tencent-cos", virtual: true,
			hosts:      regexp.MustCompile(`\.(myqcloud\.com|tencentcos\.cn)$`),
			region:     regexp.MustCompile(`(?:^|\.)cos(?:-internal)?\.([a-z]{2}-[a-z0-9-]+)\.`),
			conditions: []*condition{forbidOverwrite("x-cos")},
		},
		{
			name: "obs", title: "Huawei OBS", mark: "X-Obs-Request-Id", server: "OBS", virtual: true,
			hosts:  regexp.MustCompile(`\.myhuaweicloud\.(com|eu)$`),
			region: regexp.MustCompile(`(?:^|\.)obs\.(?:dualstack\.)?([a-z]{2}-[a-z0-9-]+)\.`),
			// With Amazon's signature, OBS is reported to read its headers with Amazon's prefix.
			conditions: []*condition{forbidOverwrite("x-amz"), forbidOverwrite("x-obs")},
		},
		google,
	}
)

// findVendor returns the first vendor that fits, or nil.
func findVendor(fits func(*vendor) bool) *vendor {
	if i := slices.IndexFunc(vendors, fits); i >= 0 {
		return vendors[i]
	}
	return nil
}

func vendorOfResponse(h http.Header) *vendor {
	return findVendor(func(v *vendor) bool { return h.Get(v.mark) != "" || strings.EqualFold(h.Get("Server"), v.server) })
}

// regionOf returns the region that one of the vendor's endpoints names, or "".
func (v *vendor) regionOf(host string) string {
	if v == google {
		return "auto"
	}
	// The endpoint oss-accelerate serves all regions.
	if m := v.region.FindStringSubmatch(host); m != nil && !strings.Contains(host, "oss-accelerate") {
		return m[1]
	}
	return ""
}

// conditionsOf returns the conditions to try. A server of no known vendor may be a gateway that
// hides one, so it gets them all.
func conditionsOf(v *vendor) []*condition {
	if v != nil {
		return append(slices.Clone(v.conditions), standardCondition)
	}
	all := []*condition{standardCondition}
	for _, v := range vendors {
		all = append(all, v.conditions...)
	}
	return all
}
