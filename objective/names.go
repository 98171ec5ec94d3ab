package objective

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"tributary/optim"
)

// otherNames lists the names that papers and other libraries, mainly TRL, have for settings of the objectives here.
var otherNames = []struct{ names, rule, hyper, remark string }{
	{"ipo", "dpo", `link="ipo"`, "TRL also divides the log-probabilities by the answers' lengths"},
	{"sigmoid", "dpo", `link="logistic"`, ""},
	{"hinge slic slic_hf", "dpo", `link="hinge"`, ""},
	{"cdpo", "dpo", `label_smoothing=0.1`, ""},
	{"sppo_hard", "sppo", `form="single"`, "give every pair the preference 1; TRL's value is twice as large"},
	{"cpo", "irpo", "", "give ref=0, because CPO has no reference"},
	{"tdpo", "ra_dpo", `risk="kl"`, ""},
	{"ipo_md", "online_nash", `algorithm="nash_md"`, ""},
	{"egpo", "online_nash", `algorithm="egpo"`, ""},
	{"dapo", "rpg", `kl=0`, "divide the rewards by their group's deviation first; dynamic sampling is up to your loop"},
	{"bnpo", "rpg", `kl=0, clip_high=0.2`, "divide the rewards by their group's deviation first"},
	{"awr", "apa", `form="log"`, ""},
	{"sac", "mdpo_off", `kl_coef=0.02, temperature=0.02`, ""},
	{"bc", "cloning", "", ""},
	{"focal focal_loss", "active_passive", `kind="fl", gamma=2`, "the factor (1 − p)^gamma is a constant for the gradient"},
	{"gce", "active_passive", `kind="gce"`, ""},
	{"sce", "active_passive", `kind="sce"`, ""},
	{"ce cross_entropy", "comp_sum", `tau=1`, ""},
}

// acronym matches the names of methods that differ from other methods in a letter or two, such as gspo and gcpo.
var acronym = regexp.MustCompile(`^.{0,5}$|po(_|$)`)

// Suggest returns advice for a name that no objective has. For a name from another library it is the matching setting.
// It never proposes an objective only because its acronym looks similar.
func Suggest(name string) string {
	plain := strings.NewReplacer("-", "_", " ", "_", ".", "").Replace(strings.ToLower(name))
	for _, known := range Names() {
		if strings.ReplaceAll(known, "_", "") == strings.ReplaceAll(plain, "_", "") {
			return fmt.Sprintf("did you mean %q?", known)
		}
	}
	for _, o := range otherNames {
		if slices.Contains(strings.Fields(o.names), plain) {
			text := strings.TrimSuffix(fmt.Sprintf("use %q with %s", o.rule, o.hyper), " with ")
			return strings.TrimSuffix(text+"; "+o.remark, "; ")
		}
	}
	if acronym.MatchString(plain) {
		return "there is no such loss here, and similar names are other methods; tributary rules --objective lists them all"
	}
	return optim.Suggest(name, Names())
}
