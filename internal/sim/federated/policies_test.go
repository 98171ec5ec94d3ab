package federated

import "testing"

// Clients that sample rollouts give bitwise identical results in a simulation and on a cluster.
func TestPolicies(t *testing.T) {
	for name, in := range map[string]string{"ppo": "cartpole", "trpo": "pendulum", "aro_ddpg": "pendulum", "grpo": "letters"} {
		task := task(t, file, "world={name: "+in+", games: 4, steps: 8}", "objective="+name, "strategy=FedAvg", "federated={clients: 3, rounds: 3, local: {batch: 4, lr: 0.001}}")
		if here, cluster := simulated(t, task, 2), inCluster(t, task); here != cluster {
			t.Errorf("%s: digest %.8s, on a cluster %.8s", name, here, cluster)
		}
	}
}
