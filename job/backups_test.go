package job_test

import (
	"strings"
	"testing"
	"time"

	"tributary/job"
)

func TestBackupFieldsAreRefused(t *testing.T) {
	for want, change := range map[string]func(*job.Spec){
		"replicas: got 3, want 1 or 2":                     func(s *job.Spec) { s.Replicas = 3 },
		"timeouts.failover: got 749ms, want 750ms or more": func(s *job.Spec) { s.Timeouts.Failover = job.Duration(749 * time.Millisecond) },
	} {
		s := job.Default()
		change(s)
		if err := s.Validate(); err == nil || !strings.HasPrefix(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// A stopped job that gets backups keeps its checkpoints.
func TestAmendmentAddsBackups(t *testing.T) {
	rec := job.NewRecord(job.Default(), nil)
	before, _ := rec.Encode()
	if text := string(before); strings.Contains(text, "replicas") || strings.Contains(text, "failover") {
		t.Errorf("a job without backups has the record %s", text)
	}
	s := *rec.Spec
	s.Replicas = 1
	if one := job.NewRecord(&s, nil); !one.Same(rec) {
		t.Error("replicas: 1 makes another job")
	}
	s.Replicas = 2
	amended, err := rec.Amend(&s)
	if err != nil {
		t.Fatal(err)
	}
	after, _ := amended.Encode()
	read, err := job.DecodeRecord(after)
	if err != nil || !read.Spec.HasBackups() {
		t.Fatalf("%s: %v", after, err)
	}
	if origin, _ := read.Origin(); !job.SameRecord(origin, before) {
		t.Errorf("its checkpoints would belong to another job: %s", origin)
	}
}
