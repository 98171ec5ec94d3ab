package train

// Hard reports for each example whether the model has not learned it yet, so that training should upsample it. y holds
// the n labels, outputs the model's n×classes logits, and losses its loss on each example.
//
// Within each class, k-means splits the examples into two clusters by their logits, starting from the examples with the
// smallest and the greatest loss. The examples in the cluster with the greater mean loss are hard. A class has no hard
// examples if it has only one example, or if all its examples have the same logits.
//
// Nguyen et al., "Changing the Training Data Distribution to Reduce Simplicity Bias Improves
// In-distribution Generalization", NeurIPS 2024, arXiv:2404.17768. How k-means begins is our
// choice.
func Hard(outputs []float32, classes int, y []int32, losses []float64) []bool {
	want("outputs", len(outputs), len(y)*classes)
	want("losses", len(losses), len(y))
	hard := make([]bool, len(y))
	members := make([][]int, classes)
	for i, class := range y {
		members[class] = append(members[class], i)
	}
	for _, class := range members {
		if len(class) > 1 {
			halve(class, outputs, classes, losses, hard)
		}
	}
	return hard
}

// halve implements [Hard] for the examples of one class.
func halve(class []int, outputs []float32, width int, losses []float64, hard []bool) {
	low, high := class[0], class[0]
	for _, i := range class {
		if losses[i] < losses[low] {
			low = i
		}
		if losses[i] > losses[high] {
			high = i
		}
	}
	row := func(i int) []float32 { return outputs[i*width : (i+1)*width] }
	var centres [2][]float64
	for c, i := range []int{low, high} {
		centres[c] = make([]float64, width)
		for j, v := range row(i) {
			centres[c][j] = float64(v)
		}
	}
	in := make([]int, len(class))
	var size [2]int
	for moved, round := true, 0; moved && round < maxKMeans; round++ {
		moved, size = round == 0, [2]int{}
		for k, i := range class {
			near := 0
			if distance(row(i), centres[1]) < distance(row(i), centres[0]) {
				near = 1
			}
			moved = moved || in[k] != near
			in[k] = near
			size[near]++
		}
		for c := range centres {
			if size[c] > 0 {
				clear(centres[c])
			}
		}
		for k, i := range class {
			for j, v := range row(i) {
				centres[in[k]][j] += float64(v) / float64(size[in[k]])
			}
		}
	}
	var mean [2]float64
	for k, i := range class {
		mean[in[k]] += losses[i] / float64(size[in[k]])
	}
	worse := 0
	if mean[1] > mean[0] {
		worse = 1
	}
	for k, i := range class {
		hard[i] = in[k] == worse && size[1-worse] > 0
	}
}

// maxKMeans limits the iterations of k-means, which normally ends when no example changes its cluster.
const maxKMeans = 1000

// distance returns the squared Euclidean distance.
func distance(x []float32, centre []float64) (sum float64) {
	for j, v := range x {
		d := float64(v) - centre[j]
		sum += float64(d * d)
	}
	return sum
}
