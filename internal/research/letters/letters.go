// Package letters is an environment for preference optimisation that is small enough to be evaluated exactly. For each
// of 8 prompts a policy writes a word of 8 letters, seeing only the previous letter. Importing the package registers
// the environment.
package letters

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"tributary/internal/base/rng"
	"tributary/objective"
	"tributary/optim"
	"tributary/world"
)

func init() {
	world.Register(world.Def{
		Name:  "letters",
		Doc:   "write a word to a prompt, for a hidden reward that an oracle reveals; evaluated exactly",
		Games: 64, Steps: 16, Epochs: 1,
		Settings: []string{"objective=dpo", "model.hidden=[64]", "optimizer.hyper.lr=0.01", "batch=64", "steps=1000", "eval.every=100"},
		New:      newLetters,
		Hypers: []optim.Hyper{
			word("oracle", "what labels the answers; auto: the objective's usual one", "auto", "pairs", "cycle", "verifier", "values", "steps", "contexts"),
			word("from", "what writes them; auto: the policy for the verifier and for objectives that need old, else the reference", "auto", "reference", "policy", "mixture"),
			{Name: "mixture", Default: 0.125, Max: 1, Doc: "share of the reference in the mixture"},
			{Name: "group", Default: 0, Max: 256, Doc: "answers to a prompt; 0: 2 for plain pairs, else 8"},
			word("pairing", "neighbours, all duels of a knockout, the best against the worst, or by tests passed", "adjacent", "tournament", "extremes", "tests"),
			{Name: "tests", Default: optim.Pair{0.8, 0.4}, Max: 1, Doc: "share of tests that a chosen answer passes at least, and its least lead"},
			{Name: "candidates", Default: 0, Max: 4096, Doc: "answers from which rejection sampling takes a group; 0: none"},
			{Name: "temperature", Default: 0.5, Min: 1e-6, Max: 1e6, Doc: "of rejection sampling"},
			{Name: "sharpness", Default: 4.0, Max: 1e6, Doc: "log-odds of a label for each unit of reward"},
			{Name: "length_bias", Default: 0.0, Min: -1e6, Max: 1e6, Doc: "log-odds of a label for each further letter"},
			{Name: "flips", Default: 0.0, Max: 1, Doc: "share of labels that are reversed"},
			{Name: "letter_cost", Default: 0.06, Min: -1e6, Max: 1e6, Doc: "what each letter takes from the reward"},
			{Name: "beta", Default: 0.025, Min: 1e-6, Max: 1e6, Doc: "weight of the divergence in the measures regret and gap"},
			word("reward_model", "learned from labelled pairs, in the oracle's place: one, an ensemble, or one calibrated by ratings", "none", "single", "mean", "wco", "uwo", "charm"),
			{Name: "members", Default: 5, Min: 1, Max: 64, Doc: "of an ensemble"},
			{Name: "penalty", Default: 0.5, Max: 1e6, Doc: "weight of the members' variance in uwo"},
			{Name: "best_of", Default: 256, Min: 1, Max: 4096, Doc: "answers among which a reward model chooses in the measure best_of_n"},
			{Name: "solved", Default: optim.Pair{0, 1}, Max: 1, Doc: "only prompts are asked of which the first policy solves a share in this range"},
			{Name: "hint", Default: false, Doc: "prompts of which it solves less than half say that they are hard"},
			word("segments", "values of segments come from continuations, or from a binary tree of answers, also standardised", "chain", "tree", "tree_std"),
			{Name: "interval", Default: 5, Min: 1, Max: maxTokens, Doc: "tokens of a segment; in a chain only uncertain ones count"},
			{Name: "wishes", Default: optim.Pair{0.5, 0.5}, Min: 1e-6, Max: 1, Doc: "preference between the two rewards that are written into the prompt"},
			word("wish_map", "from wishes to those rewards", "linf", "l2", "linear"),
			{Name: "revisions", Default: 1, Max: 16, Doc: "how often a policy that can revise does so before it is evaluated"},
			{Name: "guidance", Default: 0.0, Max: 1e6, Doc: "evaluate the first policy, guided so strongly by the change of its scores; 0: the model itself"},
			{Name: "top", Default: vocabulary, Min: 1, Max: vocabulary, Doc: "likeliest tokens that are guided"},
		},
	})
}

func word(name, doc string, choices ...string) optim.Hyper {
	return optim.Hyper{Name: name, Default: choices[0], Choices: choices, Doc: doc}
}

// letters is the world in which a policy answers prompts with sequences of letters, which are then rated.
type letters struct {
	world.Setup
	truth
	rater
	spec         world.Spec
	key          rng.Key
	oracle, from string
	// size is the size of a game's group, answers its total number of answers, and room its capacity for pairs.
	size, answers, room int
	context             contextKind
	wanted              []*column
	gauges              []gauge
	x                   []float32 // every state, as the model sees it

	now, reference, start policy
	survey                *survey // nil until the first policy is known
	games                 []game  // scratch of views
}

func newLetters(s world.Setup) (world.World, error) {
	h := s.Hyper
	w := &letters{Setup: s, key: rng.New(s.Seed, "letters"), oracle: h.String("oracle"), from: h.String("from"), size: h.Int("group"),
		rater: rater{h.Float("sharpness"), h.Float("length_bias"), h.Float("flips")}}
	w.truth.draw(w.key, h.Float("letter_cost"))
	w.settle()
	if err := w.check(); err != nil {
		return nil, err
	}
	w.spec = world.Spec{Units: s.Games, Unit: "groups", Tried: fmt.Sprintf("%d prompts", prompts),
		Shape: objective.Shape{Inputs: prompts + vocabulary + w.context.features(), Outputs: vocabulary, Steps: s.Steps, Group: w.size}}
	if w.size == 2 {
		w.spec.Unit = "pairs"
	}
	w.layOut()
	w.chooseGauges()
	for state := range w.context.count() * prompts * vocabulary {
		x, cue := make([]float32, w.spec.Inputs), state/vocabulary
		x[cue%prompts], x[prompts+state%vocabulary] = 1, 1
		w.context.describe(x[prompts+vocabulary:], cue/prompts)
		w.x = append(w.x, x...)
	}
	return w, nil
}

// needs reports whether the objective asks for a column.
func (w *letters) needs(column string) bool { return slices.Contains(w.Loss.Columns, column) }

// settle decides what the job left to the objective.
func (w *letters) settle() {
	if w.oracle == "auto" {
		w.oracle = "pairs"
		for _, set := range w.Loss.Policy.Settings {
			if usual, ok := strings.CutPrefix(set, "world.hyper.oracle="); ok {
				w.oracle = usual
			}
		}
	}
	if w.from == "auto" {
		if w.from = "reference"; w.oracle == "verifier" || w.needs("old") {
			w.from = "policy"
		}
	}
	w.context = w.contextKind()
	if w.size == 0 {
		plain := w.needs("rejected") && !w.needs("win_rate") && w.oracle != "verifier" && w.Hyper.String("pairing") == "adjacent" && w.Hyper.Int("candidates") == 0
		if w.size = 8; plain {
			w.size = 2
		}
	}
}

// check refuses settings that do not go together.
func (w *letters) check() error {
	h := w.Hyper
	candidates, tree := h.Int("candidates"), h.String("segments") != "chain"
	switch low, high := h.Pair("solved"); {
	case w.Steps > maxTokens:
		return fmt.Errorf("an answer in letters has at most %d tokens: make world.steps smaller", maxTokens)
	case w.size < 2 && (w.needs("chosen") || w.needs("group")):
		return fmt.Errorf("%s compares the answers to a prompt, and a group of 1 has no deviation and no pair: want world.hyper.group of at least 2", w.Loss.Name)
	case candidates > 0 && candidates < w.size:
		return fmt.Errorf("%d candidates cannot fill a group of %d: want world.hyper.candidates of at least %[2]d", candidates, w.size)
	case candidates > 0 && (tree || w.oracle == "cycle" || w.needs("old")):
		return errors.New("rejection sampling needs a reward, answers of their own and a loss without ratios to the sampler, such as dpo on the oracle pairs: leave out world.hyper.candidates")
	case tree && (w.size < 2 || w.size&(w.size-1) != 0):
		return fmt.Errorf("a binary tree has no %d leaves: want world.hyper.group of 2, 4, 8, …", w.size)
	case h.String("reward_model") != "none" && w.oracle != "pairs":
		return fmt.Errorf("a reward model learns from the oracle pairs, not from %s: set world.hyper.oracle=pairs", w.oracle)
	case h.Bool("hint") && w.context != hinted:
		return fmt.Errorf("%s has the context of the prompt for itself: leave out world.hyper.hint", w.Loss.Name)
	case low > high:
		return fmt.Errorf("world.hyper.solved is from %v to %v: want the smaller first", low, high)
	}
	return nil
}

// Spec returns the world's description.
func (w *letters) Spec() *world.Spec { return &w.spec }

// Inputs implements [world.World]. There are fewer states than a batch has tokens, so the model
// scores each state once, and tokens are looked up.
func (w *letters) Inputs(x []float32, _ *world.Rollout) []float32 { return append(x, w.x...) }

// blank is an empty answer that belongs to no rollout.
func (w *letters) blank(cue int) answer { return make(answer, answerHeader+w.Steps).begin(cue) }

// some are n answers of a policy to a cue.
func (w *letters) some(p *policy, cue, n int, k rng.Key) []answer {
	all := make([]answer, n)
	for i := range all {
		all[i] = p.write(w.blank(cue), k.With(uint64(cue)).With(uint64(i)))
	}
	return all
}

// scored is f of each answer.
func scored(all []answer, f func(answer) float64) []float64 {
	x := make([]float64, len(all))
	for i, a := range all {
		x[i] = f(a)
	}
	return x
}
