package node_test

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"tributary/cluster/admin"
	"tributary/comm"
)

// All servers say where the coordinator is before each request to it, so their replies must not grow with the cluster.
func TestRequestToCoordinatorListsNoOwners(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s := newStockCluster(t)
	s.serve("ps-1")
	rec := record("j", 1<<20)
	rec.Spec.Servers = 1
	rec, err := admin.Submit(ctx, s.auth, rec)
	noError(t, err)
	nc := comm.Raw(s.link)
	questions, err := nc.SubscribeSync(admin.WhereSubject)
	noError(t, err)
	defer questions.Unsubscribe()
	noError(t, admin.Command(ctx, nc, rec, "status", "", nil))
	question, err := questions.NextMsgWithContext(ctx)
	noError(t, err)

	reply, err := nc.RequestMsgWithContext(ctx, question)
	noError(t, err)
	var brief admin.Where
	noError(t, json.Unmarshal(reply.Data, &brief))
	if brief.Coordinator != "ps-1" || len(brief.Owners) > 0 {
		t.Errorf("the reply is %s, want only the coordinator", reply.Data)
	}
	if whole := admin.WhereIs(ctx, nc, rec); len(whole.Owners) != 3 {
		t.Errorf("WhereIs returns %+v, want three owners", whole)
	}
}
