package federation

import (
	"fmt"
	"slices"
	"sync"

	"tributary/internal/core/round"
	"tributary/internal/core/watch"
)

// siteFailures gives a script's run the rules of federated.all_sites. It is safe for concurrent use.
type siteFailures struct {
	needsAll bool

	mu      sync.Mutex
	inARow  map[int]int  // by site, the calls of fit that have failed in this process since its last update
	counted map[int]bool // by invited site, whether a round has counted its update
}

// noteFit takes the outcome of a site's fit, and reports whether the site has failed too often for the run to go on.
func (f *siteFailures) noteFit(site int, failed bool) (tooOften bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.inARow == nil {
		f.inARow = map[int]int{}
	}
	if f.inARow[site]++; !failed {
		delete(f.inARow, site)
	}
	return f.needsAll && f.inARow[site] >= round.MaxSiteFailures
}

// noteRound takes a completed round.
func (f *siteFailures) noteRound(x *watch.Round) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.counted == nil {
		f.counted = map[int]bool{}
	}
	for _, c := range x.Clients {
		f.counted[c.Client] = f.counted[c.Client] || c.Outcome == watch.Counted
	}
}

// checkEnd returns an error if the finished run has invited a site that is not absent, and has no update of it.
func (f *siteFailures) checkEnd(names, absent []string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	var missing []string
	for site, name := range names {
		if counted, invited := f.counted[site]; f.needsAll && invited && !counted && !slices.Contains(absent, name) {
			missing = append(missing, name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("the run has finished without any update from %s: read the log there; "+
		"then resume it with more rounds, or with that site in absent= to take this model", watch.List(missing))
}
