// Package role defines the labels of the vectors that workers and shards exchange. A [Role] labels a pushed tensor,
// such as a gradient, and a [Point] labels a pulled vector, such as the training parameters. Both the wire messages and
// the update rules use these labels, and neither imports the other.
package role

// Role identifies what a pushed tensor means to the update rule, such as a gradient or a parameter delta.
type Role uint8

// The roles a pushed tensor can have. Numbers are part of the wire format.
const (
	Grad     Role = iota // gradient of the loss
	GradKD               // gradient of a distillation loss (DOT)
	HessDiag             // Hutchinson sample of the Hessian's diagonal
	HessGrad             // gradient with labels sampled from the model (Sophia-G)
	GradPrev             // gradient of the same batch at the previous parameters (OASIS, SPIDER)
	FullGrad             // gradient over all examples
	Delta                // local minus global parameters (federated rounds)
	Buffer               // values of buffers (running means)
	Control              // change of a client's control variate (SCAFFOLD)
	NumRoles
)

// Residual labels a rank's error-feedback residual: the part of its gradients that compression has not sent yet. It is
// pushed at checkpoints, and update rules never see it.
const Residual Role = 255

// Embeddings labels the ids and gradients of the embedding rows that belong to a chunk. In a job with tables, every
// chunk of a contribution has this role, even if it names no row.
const Embeddings Role = 254

var roleNames = [NumRoles]string{"grad", "grad_kd", "hess_diag", "hess_grad", "grad_prev", "full_grad", "delta", "buffer", "control"}

// String is the name of the role on the wire and in documents.
func (r Role) String() string {
	if r < NumRoles {
		return roleNames[r]
	}
	switch r {
	case Residual:
		return "residual"
	case Embeddings:
		return "embeddings"
	}
	return "unknown role"
}

// Point identifies one of the model-sized vectors that an update rule publishes, such as the parameters for training or
// for evaluation.
type Point uint8

// The points of a rule. Numbers are part of the wire format.
const (
	Train     Point = iota // the parameters at which workers compute gradients
	Eval                   // the parameters that are evaluated and served
	Perturbed              // the parameters for the gradients of a later phase (SAM)
	Beside                 // a state vector that clients need besides the parameters (SCAFFOLD, Mime)
	NumPoints
)

// Slots is the first point that addresses optimizer state. The rule's per-parameter slot i is the point Slots + i.
const Slots Point = 16
