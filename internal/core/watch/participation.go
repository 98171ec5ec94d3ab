package watch

import (
	"fmt"

	"tributary/internal/base/shell"
)

// Participation counts what the clients of a federated job have contributed, including in rounds that a rollback undid.
type Participation struct {
	Sites    int    `json:"sites,omitempty"` // the places for registered clients; 0 if the job has none
	TookPart int    `json:"took_part"`       // the registered clients of which a round has counted an update
	Failed   uint64 `json:"failed"`          // invitations that ended without an update
	Rejected uint64 `json:"rejected"`        // updates that were not finite or too large
	// Missing names the sites that have not taken part, in a job that needs all of them.
	Missing []string `json:"missing,omitempty"`
}

// String returns the counts as one line.
func (p *Participation) String() string {
	text := fmt.Sprintf("%d updates failed, %d were rejected", p.Failed, p.Rejected)
	if p.Sites == 0 {
		return text
	}
	return fmt.Sprintf("%d of %d sites took part; %s", p.TookPart, max(p.Sites, p.TookPart), text)
}

// NoBudget says that a private job cannot run another round, and what can be done instead.
func NoBudget(job string) string {
	return fmt.Sprintf("the privacy budget of job %q is spent, so no further round can run: save its model with tributary model %s", job, shell.Quote(job))
}

// Uncounted says that a restored private job, whose files count the given rounds, waits for its user's statement. command
// is the one that takes the statement.
func Uncounted(job string, rounds uint64, command string) string {
	return fmt.Sprintf("job %q is private and was restored from files that count %d spent rounds, and may miss later ones: "+
		"to train on, state all rounds that it has run anywhere with %s --spent-rounds N", job, rounds, command)
}
