package training

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"tributary/cluster/admin"
	"tributary/cluster/authority"
	"tributary/comm"
	"tributary/internal/core/ledger"
	"tributary/internal/core/watch"
	"tributary/job"
)

// edit holds the changes of settings that a restarted script asks for in its existing job.
type edit struct {
	changes   []job.Change // relative to the job's current settings
	described *job.Spec    // the script's settings, to be stored in [job.Amendment.Described]
	retypes   bool         // The job has the encoding native, and the script has other bfloat16 parameters than its record.
}

func (e edit) isEmpty() bool { return len(e.changes) == 0 && !e.retypes }

// String describes the edit for a message.
func (e edit) String() string {
	if len(e.changes) == 0 {
		return "which parameters travel as bfloat16, because their types differ in this script"
	}
	return listChanges(e.changes)
}

// editOf works out which settings the parent's script wants to change in the existing job rec. spec is the script's job
// description, and the argument named is that description as JSON. For each field in which spec and rec differ, editOf
// looks at the value that the script gave before. If the script's value has changed, the field goes into e. If not, an
// operator has changed the job, and kept lists that change, which stays. If some differences cannot be applied, the
// error lists all differences.
func editOf(rec *job.Record, spec *job.Spec, named json.RawMessage) (e edit, kept []job.Change, err error) {
	before := cmp.Or(rec.Amendment.Described, rec.Began, rec.Spec)
	changesFrom := func(old *job.Spec) []job.Change {
		was, now := *old, *spec
		equalDefaults(&was, &now)
		return was.Changes(&now)
	}
	own := changesFrom(before)
	var undone []job.Change
	for _, c := range changesFrom(rec.Spec) {
		switch path := c.Path(); {
		case path == "embedding_memory" && spec.TableMemory() > rec.Spec.TableMemory():
			e.changes = append(e.changes, c)
		case slices.Contains(uncompared, path):
		case !slices.ContainsFunc(own, func(o job.Change) bool { return o.Path() == path }):
			if undone = append(undone, c.Reversed()); c.NamedIn(named) {
				kept = append(kept, c.Reversed())
			}
		case path == "federated.all_sites" && !spec.Federated.AllSites: // It follows from the fields that the script names.
			e.changes = append(e.changes, c)
		case c.NamedIn(named) || strings.HasPrefix(path, "embeddings."): // A script always describes its tables in full.
			e.changes = append(e.changes, c)
		}
	}
	e.described = before.With(e.changes)
	e.described.Model = job.Model{}
	if sameJob(rec.Spec.With(e.changes), spec.With(undone), named) != nil {
		return e, nil, sameJob(rec.Spec, spec.With(undone), named)
	}
	return e, kept, nil
}

// adopt applies the parent's settings to an existing job, as `tributary resume --set` does, and returns the record. It
// refuses changes to fixed fields, and any change while the job has workers. Several processes may call it at once.
// It gives spec the former defaults that the job keeps.
func (s *submitter) adopt(ctx context.Context, rec *job.Record, spec *job.Spec, q *Description) (*job.Record, error) {
	named := q.Job
	*spec = *q.withFormerDefaults(spec, rec)
	e, kept, err := editOf(rec, spec, named)
	if err != nil {
		return nil, err
	}
	e = q.addTypes(s.addStepTimeout(e, rec), rec)
	if len(kept) > 0 {
		s.Conn.Warn(fmt.Sprintf("job %q keeps the changes that a command has made: %s", rec.Name, listChanges(kept)))
	}
	if s.WorkerFile != nil { // A worker's credentials cannot change a job.
		s.keepOwnStepTimeout(e, rec)
		return rec, sameJob(rec.Spec, rec.Spec.With(e.changes), named)
	}
	if e.isEmpty() && rec.Began == nil {
		return rec, nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.Patience)
	defer cancel()
	auth, err := s.Authority(ctx)
	if err != nil {
		return nil, err
	}
	nc, name := comm.Raw(s.Control), rec.Name
	for ; ctx.Err() == nil; admin.Sleep(ctx, 100*time.Millisecond) {
		status, statusErr := admin.StatusOf(ctx, nc, rec)
		if rec, err = admin.Job(ctx, auth, name); ctx.Err() != nil { // Another process may have changed the job.
			break
		} else if err != nil {
			return nil, err
		}
		if e, _, err = editOf(rec, spec, named); err != nil {
			return nil, err
		}
		e = q.addTypes(s.addStepTimeout(e, rec), rec)
		switch ending := fmt.Sprint(status.Checkpoint, " ", status.Reason); {
		case statusErr != nil || !admin.IsCurrent(&status, rec):
		case e.isEmpty() && status.Ended() && (ending == rec.Amendment.Ending || status.Reason == ledger.MadeLonger):
			return rec, admin.Continue(ctx, nc, rec, "")
		case e.isEmpty():
			return rec, nil
		case !canChange(&status, rec, e, named):
			return rec, s.refuseEdit(&status, rec, e, named)
		case !status.Ended() && status.Timeline > 0:
			_ = admin.Command(ctx, nc, rec, "stop", "", nil) // The next iteration checks that the job has stopped.
		default:
			now := *rec
			now.Spec, now.Amendment.Described, now.Amendment.Ending = rec.Spec.With(e.changes), e.described, ending
			if err := now.Spec.Validate(); err != nil {
				return nil, err
			}
			now.BFloat16 = q.bfloat16In(rec.Tensors)
			_, was, err := admin.AmendWith(ctx, auth, &now, admin.AmendOptions{Types: e.retypes})
			if errors.Is(err, authority.ErrConflict) || err == nil && was == nil {
				continue
			}
			if err != nil {
				return nil, err
			}
			s.Conn.Warn(fmt.Sprintf("job %q continues from step %d, and changes %s", name, status.Checkpoint, e))
			if warning := now.Spec.RosterWarning(was); warning != "" {
				s.Conn.Warn(warning)
			}
			if rec, err = admin.Job(ctx, auth, name); err != nil {
				return nil, err
			}
			if !status.Ended() { // The job has not begun. Wait until its coordinator has restarted with the change.
				continue
			}
			if status.Timeline == 0 {
				return rec, admin.Restart(ctx, auth, rec)
			}
			return rec, admin.Continue(ctx, nc, rec, "")
		}
	}
	return nil, fmt.Errorf("job %q was not ready for this script's settings within %v: see tributary status %[1]s", name, s.Patience)
}

// canChange reports whether a script may make the edit to a job with the given status.
func canChange(s *watch.Status, rec *job.Record, e edit, named json.RawMessage) bool {
	if len(e.changes) == 0 && (s.State == watch.Finished || s.Timeline == 0 && len(rec.BFloat16) > 0) {
		return false // Other types neither reopen a job, nor disturb the script that has just created it.
	}
	if s.State == watch.Finished {
		onlyTimeout := len(e.changes) == 1 && isStepTimeout(e.changes[0]) // A script may have finished the job early.
		return !onlyTimeout && rec.Spec.With(e.changes).StepCount() > s.Steps
	}
	if onlyMemory(e) && !e.changes[0].NamedIn(named) { // Only the default has grown; that matters only to a halted job.
		return s.State == watch.Halted
	}
	// A worker that is silent for longer counts as dead. Its heartbeats come every 3 times timeouts.retry.
	patience := time.Duration(max(rec.Spec.Timeouts.Worker/2, 5*rec.Spec.Timeouts.Retry)).Seconds()
	return s.Ended() || !slices.ContainsFunc(s.Workers, func(w watch.Worker) bool { return w.Alive && w.Silent < patience })
}

func onlyMemory(e edit) bool { return len(e.changes) == 1 && e.changes[0].Path() == "embedding_memory" }

// refuseEdit returns the error for an edit that cannot be applied now. If only embedding_memory differs, it just warns.
func (s *submitter) refuseEdit(status *watch.Status, rec *job.Record, e edit, named json.RawMessage) error {
	if status.State != watch.Finished {
		s.keepOwnStepTimeout(e, rec)
	}
	e.changes = slices.DeleteFunc(e.changes, isStepTimeout)
	if onlyMemory(e) {
		s.Conn.Warn(fmt.Sprintf("job %q keeps its embedding_memory of %v until its tables are full: start the script again then", rec.Name, rec.Spec.TableMemory()))
		return nil
	}
	err := sameJob(rec.Spec, rec.Spec.With(e.changes), named)
	if err != nil && status.State != watch.Finished {
		return fmt.Errorf("%w\nthe job takes these settings if the script starts while it has no workers", err)
	}
	return err
}

func listChanges(changes []job.Change) string {
	texts := make([]string, len(changes))
	for i, c := range changes {
		texts[i] = c.String()
	}
	return strings.Join(texts, ", ")
}
