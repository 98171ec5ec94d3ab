// Command worker computes gradients for jobs: `worker run --job NAME`.
package main

import (
	"os"

	"tributary/cmd/internal/frontend/cli"
	_ "tributary/cmd/internal/local/workbook" // lets data files be Excel workbooks
)

type grammar struct {
	Run    cli.WorkerRun    `cmd:"" help:"Run a worker of a job with a built-in model."`
	Attach cli.WorkerAttach `cmd:"" help:"Serve a parent process in another language." hidden:""`
	Loss   cli.WorkerLoss   `cmd:"" help:"Evaluate objectives for a parent process in another language." hidden:""`
	Bench  cli.WorkerBench  `cmd:"" help:"Push synthetic gradients to a job and say where the time went." hidden:""`
}

func main() {
	os.Exit(cli.Main("worker", "Tributary worker: computes gradients for a job and pushes them to its parameter servers.", &grammar{}, os.Args))
}
