package sitelink

import (
	"testing"
	"testing/synctest"

	"tributary/internal/pieces"
)

func TestReplyToAnEarlierCallIsIgnored(t *testing.T) {
	runRig(t, 0, 0, func(r *rig) {
		h, _ := r.listen(7)
		north, _ := r.mustJoin(LinkOptions{Site: "north"})
		first := r.call(h, 0, allocate, []byte("round 1"))
		earlier, _ := r.next(north)
		north.Reply(earlier, earlier.Parts...)
		r.wantEcho(first)

		second := r.call(h, 0, allocate, []byte("round 2"))
		synctest.Wait()
		delayed := outgoing{earlier.parcel.number, []pieces.Value{pieces.NewValue([]byte("round 1"))}}
		north.whileOpen(func() { delayed.offer(sender{*north.header(), north.send}, 100, nil) })
		synctest.Wait()
		r.echo(north)
		r.wantEcho(second)
	})
}
