package optim

func init() {
	for _, name := range []string{"aog", "cgo", "exp_gradient", "extragradient", "optimistic", "runge_kutta"} {
		withoutGolden[name] = "files of games, in objective/games_rules_test.go"
	}
	ruleVariants = append(ruleVariants,
		ruleVariant{name: "aog"},
		ruleVariant{name: "optimistic"},
		ruleVariant{name: "optimistic", hyper: map[string]any{"mode": "convex", "warm_start": true}},
		ruleVariant{name: "optimistic", hyper: map[string]any{"mode": "strongly_convex", "entropic": true}, drifts: true},
		ruleVariant{name: "optimistic", hyper: map[string]any{"mode": "exp_concave"}},
		ruleVariant{name: "exp_gradient", drifts: true},
		ruleVariant{name: "extragradient"},
		ruleVariant{name: "extragradient", hyper: map[string]any{"anchored": true}},
		ruleVariant{name: "runge_kutta"},
		ruleVariant{name: "runge_kutta", hyper: map[string]any{"order": 4}},
		ruleVariant{name: "runge_kutta", hyper: map[string]any{"midpoint": true}},
		ruleVariant{name: "cgo"},
		ruleVariant{name: "cgo", hyper: map[string]any{"optimistic": true}},
		ruleVariant{name: "sam", hyper: map[string]any{"only": []any{"b", "w*"}}},
	)
}
