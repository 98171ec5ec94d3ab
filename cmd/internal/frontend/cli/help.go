package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/alecthomas/kong"
)

// helpCmd declares the command `help`. It never runs: [asHelpFlag] rewrites the command line first.
type helpCmd struct {
	Command []string `arg:"" optional:"" help:"Command to explain."`
}

// asHelpFlag rewrites `help COMMAND...` to `COMMAND... --help`, and returns other command lines unchanged.
func asHelpFlag(args []string) []string {
	if len(args) == 0 || args[0] != "help" {
		return args
	}
	return append(args[1:len(args):len(args)], "--help")
}

// connectionFlags names the flags that say where a cluster is, and how to log in.
var connectionFlags = []string{"nats", "creds", "nkey", "ca", "wait", "join", "gossip-key", "token"}

// groupFlags puts the flags that many commands share under headings of their own, below the command's other flags.
func groupFlags(flags []*kong.Flag) {
	for _, f := range flags {
		switch {
		case slices.Contains(connectionFlags, f.Name):
			f.Group = &kong.Group{Key: "connection", Title: "Connection:"}
		case f.Name == "http" || strings.HasPrefix(f.Name, "http-"):
			f.Group = &kong.Group{Key: "http", Title: "HTTP:"}
		}
	}
}

// FlagGroup is a heading in a command's help, with the names of its flags. A command that has many flags lists its
// groups in a method FlagGroups.
type FlagGroup struct {
	Title string
	Flags []string
}

// applyOwnGroups puts the flags of a command, which may be nil, under its own headings and into their order.
func applyOwnGroups(command *kong.Node) {
	if command == nil || !command.Target.CanAddr() {
		return
	}
	grouper, ok := command.Target.Addr().Interface().(interface{ FlagGroups() []FlagGroup })
	if !ok {
		return
	}
	var grouped []*kong.Flag
	for _, group := range grouper.FlagGroups() {
		for _, f := range command.Flags {
			if slices.Contains(group.Flags, f.Name) {
				f.Group = &kong.Group{Key: group.Title, Title: group.Title + ":"}
				grouped = append(grouped, f)
			}
		}
	}
	others := slices.DeleteFunc(command.Flags, func(f *kong.Flag) bool { return slices.Contains(grouped, f) })
	command.Flags = append(grouped, others...)
}

// printHelp prints the help of the selected command. If no command is selected and the program's commands have groups,
// it prints an overview of the commands by group.
func printHelp(options kong.HelpOptions, ctx *kong.Context) error {
	app := ctx.Model
	if ctx.Selected() != nil || app.Children[0].Group == nil {
		groupFlags(ctx.Flags())
		applyOwnGroups(ctx.Selected())
		return kong.DefaultHelpPrinter(options, ctx)
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 14, 8, 2, ' ', 0)
	fmt.Fprintf(w, "Usage: %s <command> [flags]\n\n%s\n", app.Name, app.Help)
	var group string
	for _, c := range app.Children {
		if c.Hidden || c.Group == nil {
			continue
		}
		if c.Group.Title != group {
			group = c.Group.Title
			fmt.Fprintf(w, "\n%s:\n", group)
		}
		fmt.Fprintf(w, "  %s\t%s\n", c.Name, c.Help)
	}
	fmt.Fprintf(w, "\n\"%[1]s help <command>\" explains a command, and \"%[1]s version\" prints the version.\n", app.Name)
	fmt.Fprintf(w, "\"%s completion <shell>\" prints a script for tab completion.\n", app.Name)
	if err := w.Flush(); err != nil {
		return err
	}
	_, err := io.WriteString(ctx.Stdout, b.String())
	return err
}
