package rundir

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"tributary/internal/core/watch"
	"tributary/job"
)

// SiteStatusFile holds the [SiteStatus] of a run of run_server. The script rewrites it within a second of a change.
const SiteStatusFile = "site-status.json"

// SiteStatus says what the real sites of a run are doing.
type SiteStatus struct {
	Round uint64 `json:"round"` // the round in progress; 0 while the final model is offered
	Sites []Site `json:"sites"` // by number
	// Deadline and Quorum are the job's fields of the section closing.
	Deadline job.Duration `json:"deadline,omitempty"`
	Quorum   int          `json:"quorum,omitempty"`
	// EvaluatesOnly says that the job has zero rounds.
	EvaluatesOnly bool `json:"evaluates_only,omitempty"`
	// Flower says that the server is `tributary flower server`.
	Flower bool `json:"flower,omitempty"`
}

// Site is one site in a [SiteStatus].
type Site struct {
	Name      string `json:"name"`
	LastRound uint64 `json:"last_round"` // the latest round that has counted its update or its evaluation
	Absent    bool   `json:"absent,omitempty"`
	// State completes a sentence about the site, as in "has not joined". It is empty if no script runs.
	State       string `json:"state,omitempty"`
	Unreachable bool   `json:"unreachable,omitempty"`
	// AwaitedSince is when the site's open call began. It is zero until the wait is long enough to be reported.
	AwaitedSince time.Time `json:"awaited_since,omitzero"`
}

// ParseSiteStatus decodes a [SiteStatusFile], and returns the zero value for a damaged one. Unless the run is live, it
// drops what was only true while the script ran.
func ParseSiteStatus(file []byte, live bool) (s SiteStatus) {
	if json.Unmarshal(file, &s) != nil {
		return SiteStatus{}
	}
	for i, x := range s.Sites {
		if !live {
			s.Sites[i] = Site{Name: x.Name, LastRound: x.LastRound, Absent: x.Absent}
		}
	}
	return s
}

// Wait describes the sites that the run waits for, beginning with the unreachable ones. It returns nil if there are none.
func (s *SiteStatus) Wait(now time.Time) *watch.Wait {
	const most = 5
	unreachable := s.awaited(true)
	awaited := append(unreachable, s.awaited(false)...)
	if len(awaited) == 0 {
		return nil
	}
	w := &watch.Wait{Kind: watch.ForWorker}
	var texts []string
	for _, x := range awaited {
		w.Names = append(w.Names, x.Name)
		w.Seconds = max(w.Seconds, now.Sub(x.AwaitedSince).Seconds())
		texts = append(texts, fmt.Sprintf("site %q, which %s", x.Name, x.State))
	}
	if len(texts) > most {
		texts = append(texts[:most], fmt.Sprintf("%d more", len(texts)-most))
	}
	w.Text = strings.Join(texts, "; ")
	if s.Round == 0 && s.Flower {
		w.Text += ", to learn that the study has finished"
		return w
	}
	if s.Round == 0 {
		w.Text += ", to fetch the final model"
		return w
	}
	if s.EvaluatesOnly {
		w.Text += ", to evaluate the initial model"
	} else {
		w.Text += fmt.Sprintf(", in round %d", s.Round)
	}
	w.Hint = s.wayOut(awaited[:max(len(unreachable), 1)])
	switch deadline := time.Duration(s.Deadline); {
	case s.Flower:
		w.Hint = "A site continues with the same command. The app's timeout ends the wait, unless the server has --reproducible"
	case s.isBeforeDeadline(now):
		w.Hint = fmt.Sprintf("The run continues at its deadline of %v if it has its quorum of %d", deadline, s.Quorum)
	case deadline > 0:
		w.Hint = fmt.Sprintf("The deadline of %v has passed without the quorum of %d. %s, or with a smaller quorum", deadline, s.Quorum, w.Hint)
	default:
		w.Hint += ", or with a deadline and a quorum in closing="
	}
	return w
}

// isBeforeDeadline reports whether the run has a deadline that none of the awaited sites has reached.
func (s *SiteStatus) isBeforeDeadline(now time.Time) bool {
	return s.Deadline > 0 && !slices.ContainsFunc(s.Sites, func(x Site) bool {
		return !x.AwaitedSince.IsZero() && now.Sub(x.AwaitedSince) > time.Duration(s.Deadline)+time.Second // The file may be a second old.
	})
}

// Level returns how serious the run's wait is.
func (s *SiteStatus) Level(now time.Time) watch.Level {
	switch {
	case len(s.awaited(true)) > 0 && !s.isBeforeDeadline(now):
		return watch.Stuck
	case len(s.awaited(true))+len(s.awaited(false)) > 0:
		return watch.Late
	}
	return watch.Fine
}

func (s *SiteStatus) awaited(unreachable bool) (sites []Site) {
	for _, x := range s.Sites {
		if !x.AwaitedSince.IsZero() && x.Unreachable == unreachable {
			sites = append(sites, x)
		}
	}
	return sites
}

// wayOut says how the run continues without the given sites, and without those that are already absent.
func (s *SiteStatus) wayOut(without []Site) string {
	var quoted []string
	for _, x := range s.Sites {
		if x.Absent || slices.Contains(without, x) {
			quoted = append(quoted, strconv.Quote(x.Name))
		}
	}
	list := strings.Join(quoted, ", ")
	if len(quoted) == len(s.Sites) || len(list) > 200 {
		list = "NAME, …"
	}
	return fmt.Sprintf("To continue without a site, end the script, and call run_server with resume=True and absent=[%s]", list)
}
