package training

import (
	"regexp"
	"strings"
)

// incidentalOptions lists the options that name outputs or a machine's resources, and so do not tell experiments
// apart. A * stands for any leading words, and braces hold alternatives.
// So --logdir, --dataloader_num_workers and hydra.run.dir= match, and --fold, --data and --output-dim do not.
var incidentalOptions = []struct{ kind, names string }{
	{"output", "out output *{out,output,save,result,results}-{dir,folder,path,file} *{checkpoint,ckpt,run,work}-dir default-root-dir"},
	{"logs and caches", "*{log,logs,logging,tensorboard,cache,tmp,temp,scratch}-{dir,folder,path,file} scratch"},
	{"run names", "*{run,exp,experiment,wandb}-name"},
	{"devices", "{device,gpu}{,s,-id,-ids} {trainer,num}-{devices,gpus}"},
	{"loader processes", "workers *{num,n,loader,dataloader}-workers num-proc"},
}

// incidental matches such an option with its value. Further words are positional arguments.
// The words of a name may be joined by -, _, a dot or nothing.
var incidental = func() *regexp.Regexp {
	syntax := strings.NewReplacer("*", `([\w.-]*[-_.])?`, "-", "[-_.]?", "{", "(", "}", ")", ",", "|", " ", "|")
	var names []string
	for _, row := range incidentalOptions {
		names = append(names, syntax.Replace(row.names))
	}
	name := "(" + strings.Join(names, "|") + ")"
	return regexp.MustCompile(`(?i)^(--?` + name + `( \S+)?|\+*` + name + `=\S*)( |$)`)
}()

// deviceList matches the values after the first in an option such as --gpus 0 1 2.
var deviceList = regexp.MustCompile(`(?i)^(--?(gpu|device)([-_]?id)?s \d+)( \d+)+( |$)`)

// significant returns what remains of the options without the incidental ones.
func significant(options []string) []string {
	var kept []string
	for _, option := range options {
		option = deviceList.ReplaceAllString(option, "$1$5")
		if rest := incidental.ReplaceAllString(option, ""); rest != "" {
			kept = append(kept, rest)
		}
	}
	return kept
}
