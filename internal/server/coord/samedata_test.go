package coord

import (
	"strings"
	"testing"

	"tributary/comm/wire"
	"tributary/internal/core/protocol"
)

func TestSameData(t *testing.T) {
	const pair = "ranks 0 and 2"
	for _, c := range []struct {
		found [2]string
		own   bool
		warns bool
	}{
		{[2]string{pair, pair}, true, true},
		{[2]string{protocol.AllZero, pair}, true, true},
		{[2]string{pair, ""}, true, false},
		{[2]string{pair, "ranks 1 and 2"}, true, false},
		{[2]string{protocol.AllZero, protocol.AllZero}, true, false},
		{[2]string{pair, pair}, false, false},
	} {
		o := running(t, func(cfg *Config) { cfg.Own = c.own })
		for k, found := range c.found {
			o.fromShard(k, wire.Header{Kind: wire.Report, Same: found}, nil)
		}
		beacons, status := o.said(ToAll, wire.News), o.c.Status(o.now)
		if told := len(beacons) > 0 && beacons[len(beacons)-1].Same == pair; told != c.warns {
			t.Errorf("%+v: beacons %+v", c, beacons)
		}
		if v := status.Verdict(); strings.Contains(v.Text, pair) != c.warns || strings.Contains(v.Hint, "opt.loader") != c.warns {
			t.Errorf("%+v: verdict %+v", c, v)
		}
		if o.report(1, 1); o.c.Status(o.now).SameData != nil {
			t.Errorf("%+v: the warning outlasts its cause", c)
		}
	}
}
