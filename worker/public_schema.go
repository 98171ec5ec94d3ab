package worker

import (
	"tributary/internal/builtin/dataset"
	"tributary/job"
)

// whyNotPublic returns [job.DataRecord.NotPublic] for the job s.
func whyNotPublic(s *job.Spec) string {
	if !s.IsPrivate() || s.Data.Schema == "" {
		return ""
	}
	switch file, err := dataset.ReadSiteSchema(s.Data.Schema); {
	case err == nil && file.IsCombined():
		return "combines the sites' own schemas"
	case err != nil || !file.Public:
		return "is not marked as public"
	}
	return ""
}
