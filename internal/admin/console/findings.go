package console

import (
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/remoting"
)

// findingsOnPage is the number of findings on a page that is about something else.
const findingsOnPage = 5

// An examination is what a page shows of the last examination of the cluster.
type examination struct {
	At        int64              `json:"timestamp"` // 0: none has succeeded
	Failure   string             `json:"failure"`
	Total     int                `json:"total"`
	Findings  []doctor.Finding   `json:"findings"`
	Unchecked []doctor.Unchecked `json:"unchecked"`

	// Whole says that it is about the whole cluster, so that having no finding is worth saying.
	Whole bool `json:"-"`
	// Open shows the findings unfolded.
	Open bool `json:"-"`
}

// addFindings gives a page the findings that concern its subject.
func (v *visit) addFindings(page, subject string, d data) {
	concerns := map[string]func(*doctor.Report, doctor.Finding) bool{
		"overview": func(*doctor.Report, doctor.Finding) bool { return true },
		"topic":    func(r *doctor.Report, f doctor.Finding) bool { return r.Concerns(f, "", subject) },
		"group":    func(r *doctor.Report, f doctor.Finding) bool { return r.Concerns(f, subject, "") },
		"broker":   func(_ *doctor.Report, f doctor.Finding) bool { return f.Broker == subject },
	}[page]
	if concerns == nil || v.c.opts.Doctor == nil {
		return
	}
	e := v.examination(concerns, page == "overview")
	e.Findings = e.Findings[:min(len(e.Findings), findingsOnPage)]
	e.Open = page != "overview" && e.Total == 1
	d["Doctor"] = e
}

// examination returns the findings that a page is about and the user may see. The examination is
// made with the server's credentials, so the user's rights are applied here.
func (v *visit) examination(concerns func(*doctor.Report, doctor.Finding) bool, whole bool) *examination {
	report, err := v.c.opts.Doctor.Latest()
	allowed := v.user.allows
	ofCluster := allowed(remoting.ReqGetBrokerRuntimeInfo, nil)
	e := &examination{Findings: []doctor.Finding{}, Unchecked: []doctor.Unchecked{}, Whole: whole && ofCluster}
	if !report.At.IsZero() {
		e.At = report.At.UnixMilli()
	}
	for _, f := range report.Findings {
		if concerns(&report, f) && (ofCluster || f.Topic+f.Group != "") &&
			(f.Group == "" || allowed(remoting.ReqGetConsumerConnectionList, &remoting.ConsumerGroupRequest{ConsumerGroup: f.Group})) &&
			!slices.ContainsFunc(f.Reveals(), func(topic string) bool {
				return !allowed(remoting.ReqGetTopicStatsInfo, &remoting.TopicRequest{Topic: topic})
			}) {
			e.Findings = append(e.Findings, f)
		}
	}
	e.Total = len(e.Findings)
	if e.Whole {
		e.Unchecked = append(e.Unchecked, report.Unchecked...)
	}
	if e.Whole && err != nil {
		e.Failure = err.Error()
	}
	return e
}

// findings lists all findings.
func (v *visit) findings() {
	if v.c.opts.Doctor == nil {
		v.refuse(admin.NotFoundf("This server does not examine the cluster."))
		return
	}
	e := v.examination(func(*doctor.Report, doctor.Finding) bool { return true }, true)
	page := tableOf(v, "", e.Findings)
	e.Findings, e.Open = page.Rows, true
	v.render("all findings", "./", phrase.Of("Findings"), data{"Doctor": e, "Next": page.Next, "pages": page})
}
