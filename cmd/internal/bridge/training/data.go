package training

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/cmd/internal/bridge/attach"
)

type dataRequest struct {
	Data map[string]string `json:"data"` // how the parent reads its data set
}

// agreeOnData checks that all learners of a job read their data set in the same way. Otherwise their data streams would
// overlap or leave examples out. The first learner stores its settings, and later learners are refused if theirs
// differ. A learner with only a worker's credentials cannot use the store, and skips the check.
func (l *learner) agreeOnData(ctx context.Context, q *dataRequest) error {
	mine := q.Data
	if l.WorkerFile != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, l.Patience)
	defer cancel()
	auth, err := l.Authority(ctx)
	if err != nil {
		return err
	}
	value, err := json.Marshal(mine)
	if err != nil {
		return err
	}
	key := admin.DataKey(l.record)
	if _, err = auth.CAS(ctx, authority.Op{Key: key, Value: value}); err == nil {
		return nil
	}
	entry, getErr := auth.Get(ctx, key)
	var theirs map[string]string
	if getErr == nil {
		getErr = json.Unmarshal(entry.Value, &theirs)
	}
	if getErr != nil {
		return fmt.Errorf("job %q: compare the data with that of other learners: %w", l.record.Name, errors.Join(err, getErr))
	}
	var differences []string
	for _, name := range slices.Sorted(maps.Keys(mine)) {
		if value, ok := theirs[name]; ok && value != mine[name] {
			differences = append(differences, fmt.Sprintf("%s is %s there and %s here", name, value, mine[name]))
		}
	}
	if len(differences) == 0 {
		return nil
	}
	return attach.ErrOther.Errorf("the first learner of job %q read other data: %s; give loader() the same data set and arguments everywhere, or start another job",
		l.record.Name, strings.Join(differences, ", "))
}
