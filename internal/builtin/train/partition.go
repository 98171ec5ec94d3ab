package train

import (
	"container/heap"
	"errors"
	"fmt"
	"math"
	"slices"

	"tributary/internal/base/rng"
)

// Partition describes how a data set's examples are divided among federated clients.
type Partition struct {
	Kind    string  // one of [PartitionKinds]
	Alpha   float64 // concentration of the dirichlet kinds; a smaller value makes clients differ more
	Classes int     // for the kinds "classes" and "shards": number of single-class pieces per client
	Shard   int     // for the kind "shards": number of examples per piece
	MinSize int     // minimum number of examples per client
}

// PartitionKinds lists the valid values of [Partition.Kind].
var PartitionKinds = []string{"iid", "classes", "shards", "dirichlet", "dirichlet_balanced", "dirichlet_inner", "linear", "square", "exponential", "natural"}

// maxDraws limits the attempts to draw a partition in which every client has MinSize examples.
const maxDraws = 1000

// Deal divides the examples among the clients and returns the indices of each client's examples. y holds the labels.
// owner holds each example's owner, and only the kind "natural" uses it. Every example goes to exactly one client. The
// result depends only on p and the arguments.
func (p Partition) Deal(y, owner []int32, clients int, seed uint64) ([][]int, error) {
	if need := clients * max(p.MinSize, 1); need > len(y) {
		return nil, fmt.Errorf("%d examples are too few for %d clients with %d or more each: want fewer clients", len(y), clients, max(p.MinSize, 1))
	}
	if p.Kind == "natural" {
		return p.natural(owner, clients)
	}
	deal := map[string]func([]int32, int, rng.Key) [][]int{"iid": p.alike, "classes": p.byClass, "shards": p.byClass, "dirichlet": p.urn,
		"dirichlet_balanced": p.urn, "dirichlet_inner": p.urns, "linear": p.skewed, "square": p.skewed, "exponential": p.skewed}[p.Kind]
	best := 0
	for draw := range uint64(maxDraws) {
		parts := deal(y, clients, rng.New(seed, "partition").With(draw))
		least := len(slices.MinFunc(parts, func(a, b []int) int { return len(a) - len(b) }))
		if least >= max(p.MinSize, 1) {
			return parts, nil
		}
		best = max(best, least)
	}
	want := map[string]string{"dirichlet": "a larger alpha, ", "dirichlet_balanced": "a larger alpha, ", "dirichlet_inner": "a larger alpha, ", "shards": "a smaller shard, "}[p.Kind]
	return nil, fmt.Errorf("in %d draws some client always had fewer than min_size = %d examples (the best draw: %d): want %sfewer clients or a smaller min_size", maxDraws, max(p.MinSize, 1), best, want)
}

// alike assigns the shuffled examples to the clients round-robin, which gives an IID partition.
func (Partition) alike(y []int32, clients int, key rng.Key) [][]int {
	parts := make([][]int, clients)
	for j, i := range shuffled(len(y), key) {
		parts[j%clients] = append(parts[j%clients], i)
	}
	return parts
}

// byClass sorts the shuffled examples by class, splits them into equal pieces, and gives p.Classes pieces to each
// client. With the kind "shards", every piece except the last has p.Shard examples instead, and all pieces are assigned
// round-robin, however many there are.
//
// McMahan et al., AISTATS 2017, section 3, arXiv:1602.05629.
func (p Partition) byClass(y []int32, clients int, key rng.Key) [][]int {
	order := shuffled(len(y), key)
	slices.SortStableFunc(order, func(a, b int) int { return int(y[a] - y[b]) })
	pieces, parts := clients*p.Classes, make([][]int, clients)
	if p.Kind == "shards" {
		pieces = (len(y) + p.Shard - 1) / p.Shard
		for j, piece := range shuffled(pieces, key.With(1)) {
			parts[j%clients] = append(parts[j%clients], order[piece*p.Shard:min(len(y), (piece+1)*p.Shard)]...)
		}
		return parts
	}
	for j, piece := range shuffled(pieces, key.With(1)) {
		parts[j%clients] = append(parts[j%clients], order[piece*len(y)/pieces:(piece+1)*len(y)/pieces]...)
	}
	return parts
}

// urn divides each class among the K clients, with shares from a symmetric Dirichlet distribution. It uses Pólya's urn:
// after n examples of a class, the next goes to a uniformly chosen client with probability Kα/(Kα+n), and otherwise to
// the client of a random earlier example. This needs no logarithm, whose rounding differs between processors. With the
// kind "dirichlet_balanced", a client gets no further classes once it has the mean number of examples.
//
// Hsu, Qi and Brown, arXiv:1909.06335; Blackwell and MacQueen, 1973; balanced: Yurochkin et al., ICML 2019,
// arXiv:1905.12022.
func (p Partition) urn(y []int32, clients int, key rng.Key) [][]int {
	fresh, any, again := key.With(1), key.With(2), key.With(3)
	order := shuffled(len(y), key)
	parts, open := make([][]int, clients), make([]int, clients) // open lists the clients that can still get examples.
	for i := range open {
		open[i] = i
	}
	if p.Kind == "dirichlet_balanced" {
		slices.SortStableFunc(order, func(a, b int) int { return int(y[a] - y[b]) })
	}
	dealt := map[int32][]int{} // by class, the client that each example so far went to
	for j, i := range order {
		if p.Kind == "dirichlet_balanced" && j > 0 && y[i] != y[order[j-1]] {
			// The list open cannot become empty: while examples are left, some client has fewer than the mean.
			open = slices.DeleteFunc(open, func(who int) bool { return len(parts[who])*clients >= len(y) })
		}
		mass, seen := p.Alpha*float64(len(open)), dealt[y[i]]
		who := open[any.IntN(uint64(j), len(open))]
		if float64(fresh.Float64(uint64(j))*(mass+float64(len(seen)))) >= mass {
			who = seen[again.IntN(uint64(j), len(seen))]
		}
		dealt[y[i]] = append(seen, who)
		parts[who] = append(parts[who], i)
	}
	return parts
}

// urns gives all clients the same number of examples, and each client its own Dirichlet-distributed mix of classes. It
// uses one Pólya urn per client (see urn). The clients draw their examples in a random order. Among the classes with
// examples left, a client draws class c with a probability proportional to α plus its number of examples of c so far.
//
// Acar et al., ICLR 2021, arXiv:2111.04263. It corresponds to Flower's InnerDirichletPartitioner.
func (p Partition) urns(y []int32, clients int, key rng.Key) [][]int {
	left := make([][]int, 1+slices.Max(y)) // by class, the examples not yet assigned
	for _, i := range shuffled(len(y), key) {
		left[y[i]] = append(left[y[i]], i)
	}
	parts, has := make([][]int, clients), make([][]int, clients)
	for i := range has {
		has[i] = make([]int, len(left))
	}
	draw := key.With(1)
	for j, turn := range shuffled(len(y), key.With(2)) {
		who, mass := turn%clients, 0.0
		for c, l := range left {
			if len(l) > 0 {
				mass += p.Alpha + float64(has[who][c])
			}
		}
		at, class := float64(draw.Float64(uint64(j))*mass), 0
		for c, l := range left {
			if len(l) == 0 {
				continue
			}
			class = c // If rounding leaves a remainder, the last class is chosen.
			if at -= p.Alpha + float64(has[who][c]); at < 0 {
				break
			}
		}
		l := left[class]
		left[class] = l[:len(l)-1]
		has[who][class]++
		parts[who] = append(parts[who], l[len(l)-1])
	}
	return parts
}

// skewed gives client i, counted from 1, a number of shuffled examples that is proportional to i, i² or eⁱ, and at
// least MinSize.
//
// It corresponds to Flower's LinearPartitioner, SquarePartitioner and ExponentialPartitioner.
func (p Partition) skewed(y []int32, clients int, key rng.Key) [][]int {
	rest := make([]float64, clients+1) // the total weight of the clients from i on, divided by the weight of client i
	for i := clients - 1; i >= 0; i-- {
		next := math.E // the weight of client i+1, divided by the weight of client i
		switch x := float64(i+2) / float64(i+1); p.Kind {
		case "linear":
			next = x
		case "square":
			next = float64(x * x)
		}
		rest[i] = 1 + float64(next*rest[i+1])
	}
	order, parts := shuffled(len(y), key), make([][]int, clients)
	for i := range parts {
		n := len(order)
		if i < clients-1 {
			n = max(p.MinSize, 1, int(float64(n)/rest[i]))
		}
		parts[i], order = order[:n:n], order[n:]
	}
	return parts
}

// natural keeps all examples of one owner, such as a user or an author, on one client; owner[i] owns example i. It
// repeatedly assigns the remaining owner with the most examples to the client with the fewest.
func (p Partition) natural(owner []int32, clients int) ([][]int, error) {
	if owner == nil {
		return nil, errors.New("the data do not say which client owns each example: set data.client to a column of a csv file, or use the data shakespeare or synthetic")
	}
	of := make([][]int, 1+slices.Max(owner))
	for i, o := range owner {
		of[o] = append(of[o], i)
	}
	of = slices.DeleteFunc(of, func(x []int) bool { return len(x) == 0 })
	if len(of) < clients {
		return nil, fmt.Errorf("%d parts were asked for, and the data are of %d owners: want %d or fewer", clients, len(of), len(of))
	}
	slices.SortStableFunc(of, func(a, b []int) int { return len(b) - len(a) })
	parts, next := make([][]int, clients), &fewest{}
	for i := range parts {
		next.of = append(next.of, size{0, i})
	}
	for _, examples := range of {
		to := &next.of[0]
		parts[to.client] = append(parts[to.client], examples...)
		to.n += len(examples)
		heap.Fix(next, 0)
	}
	for i := range parts {
		if len(parts[i]) < p.MinSize {
			return nil, fmt.Errorf("client %d has %d examples of its own, fewer than min_size = %d: want fewer clients or a smaller min_size", i, len(parts[i]), p.MinSize)
		}
	}
	return parts, nil
}

// size is a client's number of examples. The type fewest is a min-heap of sizes.
type size struct{ n, client int }

type fewest struct{ of []size }

func (f *fewest) Len() int { return len(f.of) }
func (f *fewest) Less(i, j int) bool {
	return f.of[i].n < f.of[j].n || f.of[i].n == f.of[j].n && f.of[i].client < f.of[j].client
}
func (f *fewest) Swap(i, j int) { f.of[i], f.of[j] = f.of[j], f.of[i] }
func (f *fewest) Push(any)      {}
func (f *fewest) Pop() any      { return nil }

func shuffled(n int, key rng.Key) []int {
	p := make([]int, n)
	key.Perm(p)
	return p
}
