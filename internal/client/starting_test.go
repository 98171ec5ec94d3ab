package client

import (
	"strings"
	"testing"
	"time"

	"tributary/comm"
	"tributary/internal/test/bubble"
)

// A worker that knows that its job exists gives the coordinator time to start, and does not doubt the submission.
func TestWaitForExistingJob(t *testing.T) {
	for _, exists := range []bool{false, true} {
		bubble.Test(t, func(t *testing.T) {
			conn := comm.NewMemory().Connect("w")
			defer conn.Close()
			began, first, after := time.Now(), "", time.Duration(0)
			_, err := Join(t.Context(), Options{Conn: conn, Job: "j", Worker: "w", JobExists: exists, JoinTimeout: 20 * time.Second, OnWait: func(text string) {
				if first == "" {
					first, after = text, time.Since(began)
				}
			}})
			if err == nil || !strings.Contains(first, "coordinator") || strings.Contains(first, "submitted") == exists || after >= quietStart != exists {
				t.Errorf("JobExists %v: %q after %v, then %v", exists, first, after, err)
			}
		})
	}
}
