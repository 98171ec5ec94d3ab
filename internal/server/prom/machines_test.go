package prom

import (
	"net/http/httptest"
	"strings"
	"testing"
)

type launcherSource struct{ source }

func (launcherSource) Machines() (int, map[string]int) { return 4, map[string]int{"fit": 3} }

func TestLauncherWithoutAServerExportsItsMachines(t *testing.T) {
	w := httptest.NewRecorder()
	Handler(func() Source { return launcherSource{} }).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range []string{"tributary_run_absent_machines 4\n", `tributary_job_needed_machines{job_name="fit"} 3` + "\n"} {
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("no %q in:\n%s", want, w.Body)
		}
	}
}
