package catalog

import (
	"fmt"
	"strings"
	"testing"

	"tributary/internal/test/pagetest"
	"tributary/optim"
)

const schedulesHead = "# Learning-rate schedules\n\n" +
	"These are all values of `optimizer.schedule.kind` in a [job file](../jobs.md). For example,\n" +
	"`schedule: {kind: cosine, warmup: 50}` raises the rate for 50 updates, and then lowers it to 0 along a cosine.\n\n" +
	"Let t be the update, counted from 1, and W = `warmup`. Up to update W, the rate is `start·(f + (1 − f)·t/W)`, where f is\n" +
	"`warmup_from` and `start` is the schedule's first rate. Afterwards the table applies, with s = t − 1 − W. N is `over`, by\n" +
	"default all remaining updates. The other names are [fields of the schedule](job-fields.md#optimizer).\n\n" +
	"| kind | rate | PyTorch's class, or paper |\n| --- | --- | --- |\n"

const schedulesFoot = "\nAfter N updates the rate stays at its final value, whereas PyTorch's cosine rises again. `linear` decreases from 1 to 0\n" +
	"by default. In an asynchronous job every gradient is an update, so the schedule spans `steps × ranks`.\n"

var scheduleDocs = map[string]struct{ rate, source string }{
	"constant":        {"lr·factor for s < over, then lr", "ConstantLR"},
	"step":            {"lr·factor^⌊s/every⌋, or lr·factor^(number of milestones ≤ s)", "StepLR, MultiStepLR"},
	"exponential":     {"lr·factor^(s/every)", "ExponentialLR"},
	"cosine":          {"min + (lr − min)·(1 + cos(π·s/N))/2", "CosineAnnealingLR"},
	"cosine_restarts": {"a cosine within each period; period i has every·growthⁱ updates", "CosineAnnealingWarmRestarts"},
	"linear":          {"lr·(from + (to − from)·s/N)", "LinearLR"},
	"polynomial":      {"min + (lr − min)·(1 − s/N)^power", "PolynomialLR"},
	"inverse_sqrt":    {"lr·√(max(W, 1)/t)", "arXiv:1706.03762"},
	"one_cycle":       {"from lr/div up to lr at s = rise·N − 1, then down to lr/div/final_div", "OneCycleLR"},
	"wsd":             {"lr; in the last D = decay updates min + (lr − min)·d(x), where x = (s − N + D)/D and `shape` chooses d", "arXiv:2404.06395"},
	"table":           {"lr·rates[i] after milestones[i] updates, and linear in between", "any, through `schedule=` in Python"},
	"stages":          {"one schedule after the other", "SequentialLR"},
	"product":         {"the product of schedules", "ChainedScheduler"},
}

// docs/reference/schedules.md has the formula of every kind of schedule.
func TestSchedulesPage(t *testing.T) {
	var rows strings.Builder
	for _, kind := range optim.ScheduleKinds {
		doc, ok := scheduleDocs[kind]
		if !ok {
			t.Errorf("scheduleDocs lacks the kind %s", kind)
		}
		fmt.Fprintf(&rows, "| `%s` | %s | %s |\n", kind, doc.rate, doc.source)
	}
	pagetest.Keep(t, "../../../../docs/reference/schedules.md", schedulesHead+rows.String()+schedulesFoot)
}
