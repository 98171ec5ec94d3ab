package protocol

// UnreachableWarning returns the warning and the remedy for workers that have no direct connection to some servers.
func UnreachableWarning(workers, servers string) (text, hint string) {
	return workers + " cannot connect to " + servers + ", so the broker carries those tensors, which is slower",
		"Open that port, or give the server an address that workers reach (--host of tributary run, --direct-at of tributary serve). " +
			"With TRIBUTARY_DIRECT=off a worker uses the broker without this warning."
}
