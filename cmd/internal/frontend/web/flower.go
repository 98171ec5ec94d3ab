package web

import (
	"fmt"

	"tributary/cmd/internal/local/rundir"
)

// flowerStudy describes the study of a Flower app. It returns the zero value for a damaged file.
func (f *folder) flowerStudy() rundir.FlowerStudy {
	file, _ := f.small(rundir.FlowerFile) // A file that cannot be read counts as damaged.
	study, err := rundir.ParseFlower(file)
	if err != nil {
		return rundir.FlowerStudy{}
	}
	return study
}

// flowerSettings returns the settings of a Flower app's study. Its fields are those of its run config.
func flowerSettings(study rundir.FlowerStudy) settings {
	spec := study.Spec()
	s := settingsOf(spec)
	s.rule, s.model = shortened(s.rule), shortened(study.App)
	s.fields = map[string]string{"app": s.model, "nodes": fmt.Sprint(study.Nodes), "seed": fmt.Sprint(study.Seed), "strategy": s.rule}
	for key, value := range study.RunConfig {
		if len(s.fields) < maxFields {
			s.fields[shortened("run_config."+key)] = shortened(fmt.Sprint(value))
		}
	}
	s.experiment = fmt.Sprintf("%q %d %#v", study.App, study.Nodes, study.RunConfig)
	return s
}
