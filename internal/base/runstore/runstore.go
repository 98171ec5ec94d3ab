// Package runstore names the brokers' cluster of a run on several machines. If the store has more than three replicas,
// the name says so. Every client learns the name when it connects, so any client creates the store correctly. A
// broker's folder records the name, so release 0.8.0, which would start only three brokers, refuses that folder.
package runstore

import "fmt"

const nameWithReplicas = "run-%d-with-%d-replicas"

// ClusterName returns the name of a cluster whose brokers all hold the given store.
func ClusterName(store int64, brokers int) string {
	if brokers <= 3 {
		return fmt.Sprint("run-", store)
	}
	return fmt.Sprintf(nameWithReplicas, store, brokers)
}

// Replicas returns the number of replicas in a cluster's name, or 0 if the name has none.
func Replicas(clusterName string) (replicas int) {
	if _, err := fmt.Sscanf(clusterName, nameWithReplicas, new(int64), &replicas); err != nil {
		return 0
	}
	return replicas
}
