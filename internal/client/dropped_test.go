package client_test

import (
	"math"
	"strings"
	"testing"

	"tributary/internal/client"
)

func TestWarningNamesTheProcessOfADroppedRank(t *testing.T) {
	serveJob(t, plainSteps, []string{"ranks=3", "bundle=3", "steps=60", `on_bad="null"`}, func(j servedJob) {
		warnings := make(chan string, 200)
		w, err := client.Join(j.ctx, client.Options{Conn: j.connect("machine"), Job: "j", Worker: "machine",
			OnWarning: func(text string) { warnings <- text }})
		j.check(err)
		defer w.Close()
		shared, err := client.Share(w, client.ShareOptions{Processes: 8, StartWith: 1})
		j.check(err)
		s := &sitter{servedJob: j}
		s.Seat, err = shared.Seat(client.SeatOptions{Index: 7})
		j.check(err)
		for s.next() {
			// Rank 0 recovers just in time, rank 1 never does, and rank 2 has no examples.
			for _, rank := range s.work.Ranks {
				c := s.gradient(rank)
				c.Null = rank == 2
				if rank > 0 || c.Step != 49 {
					c.Grad[0] = float32(math.NaN())
				}
				j.check(s.Push(j.ctx, c))
			}
		}
		if len(warnings) != 1 {
			j.Fatalf("%d warnings, want 1", len(warnings))
		}
		if got, want := <-warnings, "50 gradients of rank 1 in process 7 of worker machine"; !strings.Contains(got, want) {
			j.Errorf("the warning is %q, want %q in it", got, want)
		}
	})
}
