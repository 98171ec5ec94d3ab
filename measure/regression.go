package measure

import "math"

// These measures are reported for a continuous label. An RMSE has the label's units.
var (
	RMSE       = Measure{"rmse", "test RMSE", "", Lower}
	R2         = Measure{"r2", "test R²", "", Higher}
	ClientRMSE = Measure{"client_rmse", "client RMSE", "", Lower}
	ClientR2   = Measure{"client_r2", "client R²", "", Higher}
	WorstRMSE  = Measure{"worst_rmse", "worst node's RMSE", "", Lower}
)

// Residuals holds the sums over N examples from which RMSE and R² follow. The labels may be shifted by a constant, which
// should be near their mean to keep the sums accurate.
type Residuals struct {
	N                     float64
	SquaredErrors         float64
	Labels, SquaredLabels float64
}

// AddLabel counts an example with the given label. The caller adds its squared error.
func (r *Residuals) AddLabel(y float64) {
	r.N++
	r.Labels += y
	r.SquaredLabels += float64(y * y)
}

// RMSE returns the root of the mean squared error.
func (r Residuals) RMSE() float64 { return math.Sqrt(r.SquaredErrors / r.N) }

// R2 returns the coefficient of determination. It is 0 if all labels are equal.
func (r Residuals) R2() float64 {
	const rounding = 1e-12
	total := r.SquaredLabels - r.Labels*r.Labels/r.N
	if total <= rounding*r.SquaredLabels {
		return 0
	}
	return 1 - r.SquaredErrors/total
}

// A client reports these means, because the mean of the clients' RMSE or R² is not that of all their examples.
const (
	meanSquaredError = "residuals:squared_error"
	meanLabel        = "residuals:label"
	meanSquaredLabel = "residuals:squared_label"
)

// Metrics returns r as the metrics of a client's [Answer]. [Average] turns them into RMSE and R².
func (r Residuals) Metrics() map[string]float64 {
	return map[string]float64{meanSquaredError: r.SquaredErrors / r.N, meanLabel: r.Labels / r.N, meanSquaredLabel: r.SquaredLabels / r.N}
}

// pooled converts the average of several [Residuals.Metrics] to the RMSE and R² of all their examples. It returns any
// other metrics unchanged.
func pooled(mean map[string]float64) map[string]float64 {
	squared, ok := mean[meanSquaredError]
	r := Residuals{N: 1, SquaredErrors: squared, Labels: mean[meanLabel], SquaredLabels: mean[meanSquaredLabel]}
	if !ok || !finite(r.RMSE()) || !finite(r.R2()) {
		return mean
	}
	return map[string]float64{RMSE.Name: r.RMSE(), R2.Name: r.R2()}
}
