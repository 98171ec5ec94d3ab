package training

import (
	"fmt"

	"tributary/job"
)

// withReplicas returns the job to create for the script's description spec. It has the launcher's number of replicas,
// unless the script sets one.
func (o *Options) withReplicas(spec *job.Spec, q *Description) *job.Spec {
	if o.Replicas < 2 || q.names("replicas") {
		return spec
	}
	with := *spec
	with.Replicas = o.Replicas
	return &with
}

// unusedReplicas returns a warning if the job that the script joins has another number of replicas than the launcher
// asks for, or else "".
func (o *Options) unusedReplicas(joined *job.Spec, q *Description) string {
	has := max(1, joined.Replicas)
	switch {
	case o.Replicas == 0 || o.Replicas == has:
		return ""
	case q.names("replicas"):
		return fmt.Sprintf("job %q has replicas=%d: --replicas %d applies only if the script sets none", joined.Name, has, o.Replicas)
	}
	return fmt.Sprintf("job %q keeps replicas=%d, because --replicas applies only to a new job; to change it, "+
		"stop the job and pass replicas=%d in the script", joined.Name, has, o.Replicas)
}
