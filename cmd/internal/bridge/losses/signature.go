// Package losses evaluates the objectives of the registry for a process in another language, which sends the columns of
// a batch and receives the value and the gradients. It needs no cluster and no job. docs/internals/protocol.md
// has the format.
//
// Its API may change.
package losses

import (
	"slices"
	"strings"

	"tributary/objective"
	_ "tributary/objective/rl" // registers the objectives of reinforcement learning
)

// Signature describes how another process calls an objective, or why it cannot.
type Signature struct {
	// Refused is the reason why the objective does not work from another process. It is empty if the objective works.
	Refused string `json:"refused,omitempty"`
	// Columns names the inputs that a batch needs if the hyperparameters have their defaults.
	Columns []string `json:"columns,omitempty"`
	// Optional names inputs that only some hyperparameters need, or that replace a derived or random value.
	Optional []string `json:"optional,omitempty"`
	// Note explains columns whose meaning does not follow from the formula.
	Note string `json:"note,omitempty"`
	// Layout gives the shapes of the columns, and the objective's assumptions, such as the order of the rows.
	Layout string `json:"layout,omitempty"`
	// Random is true if the formula can draw random numbers. The column named "seed" seeds them.
	Random bool `json:"random,omitempty"`

	unit     string   // what one row of most columns stands for: "examples", "answers" or "steps"
	shared   []string // accepted but not listed to users: alternative inputs, and those that tributary.columns adds
	networks bool     // the client stores and trains the networks of Policy.Own, instead of sending their outputs
}

const (
	ownCritics = "it evaluates its own critics and their target copies at points that the formula chooses, so columns cannot replace them"
	wholeModel = "it reads all parameters of the model, and statistics that the built-in worker computes at the end of the previous task"
	noModel    = "it is a complete game that takes no outputs of a model"
)

// refused gives the reason for each objective that Python cannot use, because it needs more than a request can carry.
var refused = map[string]string{
	"ailboost": ownCritics, "aro_ddpg": ownCritics, "mahalo": ownCritics, "vagram": ownCritics,
	"aqc": wholeModel, "neural_consolidation": wholeModel, "nash": noModel, "saddle": noModel,
	"aldr":          "it keeps a number for each example, which would be lost with the process; ldr is the same loss without that memory",
	"meta_gradient": "it differentiates through an update of the built-in linear policy",
	"oppo":          "it conditions the built-in policy on the output of its own encoder",
	"ta_lpg":        "it needs the weights of a meta-trained network, which only a worker in Go can supply",
	"trpo":          "its update is a line search along the natural gradient, not the gradient of a loss; ppo and mdpo are losses",
}

// special lists the columns of objectives for which [objective.Def] does not imply them. Names after "/" are optional.
var special = map[string]struct{ inputs, note string }{
	"cdan":                 {"logits labels target_domain features update updates / probe", ""},
	"dann":                 {"logits labels features / target_domain", ""},
	"cfg_diffusion":        {"logits unconditional noise / w seed", "logits and unconditional are the predicted noise with and without the condition"},
	"colide":               {"features update updates / covariance noise_levels", centred},
	"cosmo":                {"features update updates / covariance", centred},
	"comp_sum_adversarial": {"logits labels adversarial", attacked},
	"score":                {"logits labels adversarial", attacked},
	"correctness_aware":    {"logits labels / transformed", "the loss trains only its own tensors, and predict returns the calibrated logits"},
	"ctr_welfare":          {"logits labels bid auction / prediction target", ""},
	"ensloss":              {"logits labels / scores epoch normals seed", ""},
	"gmadl":                {"forecast returns / logits", ""},
	"madl":                 {"forecast returns / logits", ""},
	"latency_nas":          {"logits labels / w1 b1 w2 b2 times encodings", "logits are the model's features (hyperparameter width), and predict returns class logits"},
	"neural_ndcg":          {"scores relevance list / logits uniform seed", ""},
	"optimality_margin":    {"logits reduced_costs", "logits are the predicted costs"},
	"road_features":        {"logits labels group features", "features are what the ratios depend on, such as the model's inputs"},
	"sy_con":               {"q k queue_key / p z_old queue_old z1 z2 p1 p2 f1 f2", "form simclr takes z1, z2, p1, p2, f1 and f2"},
	"voice_grpo":           {"logits labels target.logits / actions seed", "target.logits are those of the reference model"},

	"apa":            {"logp value token_reward old ref answer len / old_value", "value is your critic's, before each token"},
	"bradley_terry":  {"score chosen rejected", "score is your reward model's, for each answer"},
	"degree":         {"logp ref chosen rejected degree_logits degree answer len", "degree_logits are your head's, for each degraded answer"},
	"gamma_po":       {"logp ref chosen rejected answer len / previous", ""},
	"ipl":            {"logp q target_q value chosen rejected preference answer len / next_value", "q, target_q and value are your critics', for each token"},
	"online_nash":    {"logp group duels ref old answer len / sampler", ""},
	"sppo":           {"logp chosen rejected ref win_rate preference answer len", `win_rate is read in the form "soft", and preference in the form "single", which with preference 1 is TRL's sppo_hard`},
	"pqm":            {"q step_label answer len", "q is your model's value of each step"},
	"ra_dpo":         {"logits ref_logits token ref chosen rejected answer len", vocabulary},
	"shiq":           {"logits ref_logits token ref token_reward answer len", vocabulary},
	"wpo":            {"logits token ref chosen rejected answer len", vocabulary},
	"vas":            {"value token_reward answer len / old_value", "value is your model's, for each token"},
	"seppo":          {"err ref_err chosen generated / predicted noise", denoising},
	"smpo_diffusion": {"err ref_err chosen rejected preference / predicted noise", denoising},
	"step_spo":       {"mean ref_mean next std chosen rejected", ""},

	"a2c":            {"logp values advantages returns", prepared},
	"ppo":            {actorCritic + " / old_logits last", prepared},
	"sample_dropout": {actorCritic, prepared},
	"d_ppo":          {actorCritic, prepared},
	"dpo_drift":      {actorCritic + " old_values", prepared},
	"lpo_drift":      {actorCritic + " old_values", prepared},
	"ippo":           {actorCritic + " old_values / mask", prepared},
	"mdpo":           {"logits old_logits actions old_logp values advantages returns old_values progress", prepared},
	"ppo_token":      {tokenPPO + tokenOptions, prepared},
	"vc_ppo":         {tokenPPO + " epoch" + tokenOptions, prepared},
	"t_ppo": {tokenPPO + " finished" + tokenOptions + " earlier.values earlier.old_values earlier.returns earlier.mask",
		prepared + "; the columns earlier.* are for whole_answers, and hold the tokens that each window's first answer had before it"},
	"cloning":       {"logits actions", ""},
	"dae":           {"logits old_logits old_logp " + directAdvantage, advantageOutputs},
	"dae_offpolicy": {"logits " + directAdvantage + " next_states luck_outputs dynamics_outputs", advantageOutputs},
	"itakura_saito": {"logp values next_values rewards terminated", ""},
	"mdpo_off": {"logp_pi logp_pi_old q1 q2 q1_pi q2_pi values next_values rewards terminated",
		"columns with _pi belong to a reparameterised action of the policy; compute q1_pi and q2_pi with frozen critics"},
	"orchestrated_value": {"outputs target.next_outputs actions rewards terminated", "predict returns the policy's logits"},
	"rl4co":              {"logp rewards baseline episode_steps epoch / greedy_return target.greedy_return", "prepare computes baseline"},
	"robust_bellman":     {"outputs next_outputs observations actions rewards terminated / importance", "outputs are the action values"},
}

const (
	actorCritic     = "logp old_logp values advantages returns"
	tokenPPO        = actorCritic + " old_values episode_steps"
	tokenOptions    = " / mask target.logits"
	directAdvantage = "actions rewards terminated truncated values advantage_outputs bootstrap episode_steps"

	advantageOutputs = "columns with _outputs are those of your networks, and bootstrap is the value of the next observation"
	attacked         = "adversarial are the logits of adversarial copies that you make; eps, step and iterations have no effect"
	centred          = "features are the centred data, and predict returns the graph"
	denoising        = "err and ref_err are the mean squared errors of the predicted noise, for each sample"
	prepared         = "values are your critic's, and prepare computes advantages and returns from a rollout"
	vocabulary       = "the logits of the whole vocabulary travel to the worker, which is slow for a large vocabulary"
)

var (
	answerColumns = strings.Fields(`logp logits token state answer len old group reward`)
	stepColumns   = strings.Fields(`observations next_observations actions logits old_logits logp old_logp ratio entropy values next_values rewards
		terminated truncated episode_steps group_size epoch`)
)

// SignatureOf returns the signature of an objective.
func SignatureOf(d *objective.Def) Signature {
	if reason, ok := refused[d.Name]; ok {
		return Signature{Refused: reason}
	}
	var s Signature
	given, listed := special[d.Name]
	answers := d.Policy != nil && (d.Policy.World == "letters" || d.Policy.World == "points")
	switch {
	case listed:
		required, optional, _ := strings.Cut(given.inputs, "/")
		s.Columns, s.Optional, s.Note = strings.Fields(required), strings.Fields(optional), given.note
	case answers:
		s.Columns = slices.DeleteFunc(slices.Concat([]string{"logp"}, d.Columns, []string{"answer", "len"}), func(c string) bool { return c == "token" })
	case d.Policy != nil || d.Memory != nil || d.Past != nil || d.Library || d.Alone:
		return Signature{Refused: "it needs an environment or state that only the built-in worker has"}
	default:
		s.Columns, s.Optional = slices.Concat([]string{"logits", "labels"}, d.Columns), slices.Clone(d.Optional)
	}
	switch {
	case answers:
		s.unit, s.shared = "answers", slices.Clone(answerColumns)
		if slices.Contains(d.Columns, "ref_logits") {
			s.shared = append(s.shared, "ref_logits")
		}
		if slices.Contains(d.Columns, "chosen") {
			s.shared = append(s.shared, "rejected")
		}
		if slices.Contains(strings.Fields("grpo dr_grpo difficulty_prior gcpo"), d.Name) {
			s.Optional = append(s.Optional, "advantage")
		}
	case d.Policy != nil:
		s.unit, s.shared = "steps", slices.Concat(stepColumns, slices.DeleteFunc(slices.Clone(d.Policy.Prepared), func(c string) bool { return strings.HasPrefix(c, "advantage_") }))
	case !d.Unweighted && d.Draw == nil:
		s.Optional = append(s.Optional, "weights")
		fallthrough
	default:
		s.unit, s.shared = "examples", []string{"labels"}
	}
	s.Random, s.networks = slices.Contains(s.Optional, "seed"), d.Name == "robust_bellman"
	s.Layout = s.layout(d)
	return s
}

func (s *Signature) takes(column string) bool {
	return slices.Contains(s.Columns, column) || slices.Contains(s.Optional, column) || slices.Contains(s.shared, column)
}
