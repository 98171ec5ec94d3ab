package comm

import (
	"fmt"
	"regexp"
	"strings"

	"tributary/comm/credentials"
)

// violation matches the operation and the subject in a broker's permission error.
var violation = regexp.MustCompile(`(Publish|Subscription) to "([^"]*)"`)

// Denial returns an error that explains a broker's permission error err to the holder of file, which may be nil.
func Denial(err error, file *credentials.File) error {
	what := err.Error()
	if m := violation.FindStringSubmatch(what); m != nil {
		what = map[string]string{"Publish": "publishing to ", "Subscription": "subscribing to "}[m[1]] + m[2]
	}
	advice := "allow it in the broker's permissions for this user, or use other credentials"
	if file != nil && file.Role != "" {
		advice = fmt.Sprintf("%s allows only %s; if that should be enough, an administrator updates the roles with this version of tributary keys DIR --address …",
			file.Path, file.Allows())
	}
	return &explained{fmt.Sprintf("the broker denies %s: %s", what, advice), []error{err}}
}

// denied handles a permission error. It gives up if the process cannot work: its file is from `tributary keys`, whose roles
// have all that their holders need, or a worker cannot reach its coordinator. With permissions that users wrote
// themselves, other subjects may be dispensable, so it logs each of them once.
func (c *natsConn) denied(err error) {
	m := violation.FindStringSubmatch(err.Error())
	if m != nil && (strings.HasPrefix(m[2], ReachPrefix) || strings.HasPrefix(m[2], ReachReplyPrefix)) {
		c.stopSelecting() // The permissions are from an earlier release, or the user's own. The client stays on its broker.
		return
	}
	if m != nil && matches(LastSaveSubject("*", "*"), m[2]) {
		return // With such permissions, a launcher looks only after its own scripts.
	}
	essential := m != nil && (m[1] == "Subscription" && matches(WorkerSubject("*", "*"), m[2]) ||
		matches(CoordAll("*"), m[2]) && !ReservedWorker(Sender(m[2])) && !strings.HasSuffix(m[2], "*"))
	r := &c.refusal
	if r.tell != nil && (essential || c.creds != nil && c.creds.Role != "") {
		c.giveUp(Denial(err, c.creds))
		return
	}
	if r.denials == nil {
		r.denials = map[string]bool{}
	}
	if !r.denials[err.Error()] && len(r.denials) < maxDenials {
		r.denials[err.Error()] = true
		c.log.Error(Denial(err, c.creds).Error())
	}
}

// maxDenials limits the different permission errors that one connection logs.
const maxDenials = 100
