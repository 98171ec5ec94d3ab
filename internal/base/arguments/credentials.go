package arguments

import (
	"regexp"
	"strings"
)

// longest is the number of characters of an option that [Masked] keeps.
const longest = 400

var (
	// suspect matches a name, its separator, and a value that may be a secret. They may also stand in a URL or in JSON.
	suspect = regexp.MustCompile(`(?i)([\pL\pN_-]*(?:token|secret|password|passwd|key)|(?:[\pL\pN_-]*(?:[\pN_-]|[^\PLa-z]))?(?:pass|pwd|sig|signature))` +
		`(["']?[=: ]+["']?)([^\s&"']+)`)
	// A suspect with such a name or value is a credential, which may change within one experiment.
	credentialName  = regexp.MustCompile(`(?i)secret|passw|pwd|^-*token$|api.?(key|token)|(^|[-_])(access|auth|hf|hub|private|wandb).?(key|token)`)
	credentialValue = regexp.MustCompile(`^[\pL\pN_+=.-]*[A-Za-z0-9]{20}[\pL\pN_+=.-]*$`)
	urlLogin        = regexp.MustCompile(`://[^/\s]+@`)
	endsInLetter    = regexp.MustCompile(`\pL$`)
)

// Masked returns an option without the values of names that suggest a secret. It is the first stage of [Stored], and the
// form that releases 0.4.0 to 0.10.0 stored, so its results must not change.
func Masked(option string) string {
	option = urlLogin.ReplaceAllString(option, "://"+mark+"@")
	var masked strings.Builder
	rest := option
	for searched := 0; ; {
		at := suspect.FindStringSubmatchIndex(rest[searched:])
		if at == nil {
			break
		}
		text := rest[searched:]
		if endsInLetter.MatchString(text[:at[0]]) { // The match is the end of a word such as "bypass".
			searched += at[3]
			continue
		}
		name, value, hidden := text[at[2]:at[3]], text[at[6]:at[7]], mark
		if !credentialName.MatchString(name) && !credentialValue.MatchString(value) {
			hidden = digest(value)
		}
		first := masked.Len() == 0 && searched+at[0] == 0
		masked.WriteString(rest[:searched+at[6]] + hidden)
		rest, searched = text[at[7]:], 0
		if first && rest != "" { // Further words may be the rest of a secret, or positional arguments.
			return masked.String() + " " + digest(rest)
		} else if first {
			return masked.String()
		}
	}
	option = masked.String() + rest
	if letters := []rune(option); len(letters) > longest {
		return string(letters[:longest]) + digest(option)
	}
	return option
}

// credentials matches those that [Masked] leaves. The text before each is in its first group.
var credentials = []*regexp.Regexp{
	regexp.MustCompile(`(?i)((?:authorization["']?[=: ]+["']?\w+|\bbearer) )[^\s"']+`),
	regexp.MustCompile(`(?i)((?:^|\s)[-+]*(?:[\w.-]*[-_.])?(?:auth|credentials?|creds|cookie)[= ])[^\s-]\S*`),
	regexp.MustCompile(`(^|[^\w/.-])(?:(?:hf_|sk-|gh[opsu]_|github_pat_|glpat-|xox[abp]-|eyJ)[\w.-]*[A-Za-z0-9]{20}[\w.-]*|A[KS]IA[A-Z0-9]{16})`),
}

func withoutCredentials(option string) string {
	for _, c := range credentials {
		option = c.ReplaceAllString(option, "${1}"+mark)
	}
	return option
}
