package vec

// Pairs is how many pairs of m rows there are, each row with itself included.
// They are listed by the later row, (0,0), (1,0), (1,1), (2,0), …: a symmetric
// matrix, by rows up to the diagonal.
func Pairs(m int) int { return m * (m + 1) / 2 }

// gramRows is how many rows the assembly compares with how many others at once.
const gramRows = 4

// pairLanes are the lanes of the sums of a tile of pairs.
type pairLanes [gramRows][gramRows][Lanes]float64

// Gram adds Σ rowsᵢ·rowsⱼ to sums for each of the [Pairs]: the Gram matrix. Each
// sum is [Dot] of the two rows, bit for bit. All rows have the same length.
func Gram[T Float](sums []float64, rows [][]T) { pairs(sums, rows, false) }

// Distances adds the squared distance Σ (rowsᵢ − rowsⱼ)² to sums for each of the
// [Pairs], and Σ rowsᵢ² where a row meets itself. Nothing cancels, as it would in
// distances from a Gram matrix. Differences and squares are float64, in the lanes
// of [Dot]. All rows have the same length.
func Distances[T Float](sums []float64, rows [][]T) { pairs(sums, rows, true) }

func pairs[T Float](sums []float64, rows [][]T, apart bool) {
	same(len(sums), Pairs(len(rows)))
	for _, x := range rows {
		same(len(rows[0]), len(x))
	}
	for i := 0; i < len(rows); i += gramRows {
		for j := 0; j <= i; j += gramRows {
			pairTile(sums, rows, i, j, apart)
		}
	}
}

// pairTile adds the sums of up to gramRows rows from i on with as many from j on.
func pairTile[T Float](sums []float64, rows [][]T, i, j int, apart bool) {
	var lanes pairLanes
	a, b := rows[i:min(i+gramRows, len(rows))], rows[j:min(j+gramRows, len(rows))]
	done := 0
	if short[T]() && whole(len(a[0])) > 0 {
		var pa, pb [gramRows][]float32
		for k := range gramRows { // the last row again where there are no more
			pa[k], pb[k] = f32(a[min(k, len(a)-1)]), f32(b[min(k, len(b)-1)])
		}
		done = pairs32(&lanes, &pa, &pb, apart)
	}
	for k, x := range a {
		for l, y := range b {
			if j+l > i+k {
				continue // it is listed the other way round
			}
			switch {
			case apart && j+l == i+k:
				sums[Pairs(i+k)+j+l] += Dot(x, x)
				continue
			case apart:
				distanceLanes(&lanes[k][l], x[done:], y[done:])
			default:
				dotLanes(&lanes[k][l], x[done:], y[done:])
			}
			sums[Pairs(i+k)+j+l] += fold(&lanes[k][l])
		}
	}
}

// dotLanes adds x·y to the lanes, the first element to the first.
func dotLanes[T Float](lane *[Lanes]float64, x, y []T) {
	l := *lane
	y = y[:len(x)]
	for len(x) >= Lanes && len(y) >= Lanes {
		l[0] += float64(float64(x[0]) * float64(y[0]))
		l[1] += float64(float64(x[1]) * float64(y[1]))
		l[2] += float64(float64(x[2]) * float64(y[2]))
		l[3] += float64(float64(x[3]) * float64(y[3]))
		l[4] += float64(float64(x[4]) * float64(y[4]))
		l[5] += float64(float64(x[5]) * float64(y[5]))
		l[6] += float64(float64(x[6]) * float64(y[6]))
		l[7] += float64(float64(x[7]) * float64(y[7]))
		x, y = x[Lanes:], y[Lanes:]
	}
	for i := range x {
		l[i] += float64(float64(x[i]) * float64(y[i]))
	}
	*lane = l
}

// distanceLanes adds (x − y)² to the lanes, the first element to the first.
func distanceLanes[T Float](lane *[Lanes]float64, x, y []T) {
	l := *lane
	y = y[:len(x)]
	for len(x) >= Lanes && len(y) >= Lanes {
		l[0] += squaredGap(x[0], y[0])
		l[1] += squaredGap(x[1], y[1])
		l[2] += squaredGap(x[2], y[2])
		l[3] += squaredGap(x[3], y[3])
		l[4] += squaredGap(x[4], y[4])
		l[5] += squaredGap(x[5], y[5])
		l[6] += squaredGap(x[6], y[6])
		l[7] += squaredGap(x[7], y[7])
		x, y = x[Lanes:], y[Lanes:]
	}
	for i := range x {
		l[i] += squaredGap(x[i], y[i])
	}
	*lane = l
}

func squaredGap[T Float](x, y T) float64 {
	d := float64(x) - float64(y)
	return float64(d * d)
}
