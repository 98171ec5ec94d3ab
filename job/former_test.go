package job

import "testing"

func TestOnlyFormerDefaultsAreKept(t *testing.T) {
	sites := func(s *Spec) { s.Data.Name, s.Federated.Clients, s.Checkpoint.Every = LocalData, 3, 1 }
	for field, c := range map[string]struct {
		today, stored func(*Spec)
		until         DefaultsVersion // 0: the stored value never was a default
	}{
		"servers":              {nil, func(s *Spec) { s.Servers = 1 }, FirstDefaults},
		"timeouts.replace":     {nil, func(s *Spec) { s.Timeouts.Replace = 0 }, FirstDefaults},
		"checkpoint.every":     {sites, func(s *Spec) { s.Checkpoint.Every = 10 }, FixedDefaults},
		"federated.max_delta":  {sites, func(s *Spec) { s.Federated.MaxDelta = DefaultMaxDelta }, FixedDefaults},
		"privacy.large_orders": {func(s *Spec) { s.Privacy.LargeOrders = true }, func(s *Spec) { s.Privacy.LargeOrders = false }, currentDefaults},
		"federated.holdout_by": {func(s *Spec) { sites(s); s.Federated.Holdout, s.Federated.HoldoutBy = 0.2, ByValues },
			func(s *Spec) { s.Federated.HoldoutBy = ByPosition }, currentDefaults},
		"two servers": {nil, func(s *Spec) { s.Servers = 2 }, 0},
		"steps":       {nil, func(s *Spec) { s.Steps = 7 }, 0},
	} {
		s := Default()
		if c.today != nil {
			c.today(s)
		}
		was := *s
		c.stored(&was)
		for version := FirstDefaults; version <= currentDefaults; version++ {
			now, old := NewRecord(s, nil), NewRecord(&was, nil)
			old.Defaults = version
			if got, want := now.WithFormerDefaults(old).Same(old), version <= c.until; got != want {
				t.Errorf("%s, stored with the defaults %d: the same job %v, want %v", field, version, got, want)
			}
			if now.Named = func(f string) bool { return f == field }; now.WithFormerDefaults(old).Same(old) {
				t.Errorf("%s, stored with the defaults %d: the value that the user has named is ignored", field, version)
			}
		}
	}
}
