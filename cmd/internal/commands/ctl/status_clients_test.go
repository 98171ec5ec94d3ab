package ctl

import (
	"fmt"
	"strings"
	"testing"

	"tributary/internal/core/watch"
	"tributary/measure"
)

func TestStatusOfManyClientsListsThoseThatMatter(t *testing.T) {
	s := &watch.Status{Measures: (&watch.Round{FitMetrics: map[string]float64{"f1": 0.5}, ClientMetrics: map[string]float64{"auc": 0.75}}).ClientValues()}
	s.Measures = append(s.Measures, measure.ClientLoss.Of(1))
	for number := range 60 {
		s.Clients = append(s.Clients, watch.Client{Number: number, Name: fmt.Sprint("site-", number), State: watch.ClientIdle})
	}
	s.Clients[3].State, s.Clients[7].State, s.Clients[7].Silent = watch.ClientTraining, watch.ClientLost, 61
	var b strings.Builder
	(&StatusCmd{}).printClients(&b, s, 100)
	want := "metrics\tclient auc 0.7500, training f1 0.5000, client loss 1.0000\nclients\t60 of 100 registered, 58 idle, 1 training, 1 lost\n" +
		"client 3\tsite-3: training\nclient 7\tsite-7: lost, silent for 61 s\n\t58 more; --verbose lists all\n"
	if b.String() != want {
		t.Errorf("got\n%swant\n%s", b.String(), want)
	}
}
