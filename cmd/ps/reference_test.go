package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"tributary/cmd/internal/frontend/cli"
	"tributary/internal/base/shell"
	"tributary/internal/test/pagetest"
)

const referenceHead = "# Commands and flags\n\n" +
	"This page is generated from the program's help, which `tributary help COMMAND` prints. Every command takes `--help` and\n" +
	"`--version`. A flag that is not given is read from its environment variable, if it has one. The program `worker` has\n" +
	"[`worker run`](#tributary-worker-run) too.\n\n" +
	"The exit status is 0 for success, 1 for a failure, 2 for an invalid command line, and 128 plus the signal's number\n" +
	"after an interruption.\n\n| command | group | purpose |\n| --- | --- | --- |\n"

// listCmd is a command that records all visible commands, with the variables that [cli.Main] gives their flags.
type listCmd struct{ commands []*kong.Node }

func (c *listCmd) Run(k *kong.Kong) error {
	c.commands = k.Model.Leaves(true)
	return nil
}

func visibleCommands(t *testing.T) []*kong.Node {
	var g struct {
		Program grammar `embed:""`
		List    listCmd `cmd:"" hidden:""`
	}
	if status := cli.Main(shell.Program, about, &g, []string{shell.Program, "list"}); status != 0 {
		t.Fatalf("listing the commands ended with status %d", status)
	}
	return g.List.commands
}

// visibleFlags returns the flags of a command and of its parents, without those of the whole program.
func visibleFlags(command *kong.Node) []*kong.Flag {
	return slices.Concat(command.AllFlags(true)[1:]...)
}

// code formats text as code in a cell of a table.
func code(text string) string {
	if text == "" {
		return ""
	}
	return "`" + strings.ReplaceAll(text, "|", `\|`) + "`"
}

func valueRow(name string, v *kong.Value, variables []string) string {
	meaning := pagetest.Cell(v.Help)
	if v.Enum != "" {
		meaning += " Values: " + code(strings.Trim(strings.Join(v.EnumSlice(), ", "), ", ")) + "."
	}
	variables = slices.DeleteFunc(slices.Clone(variables), func(name string) bool { return name == "-" })
	return fmt.Sprintf("| %s | %s | %s | %s |\n", code(name), code(v.Default), meaning, code(strings.Join(variables, ", ")))
}

func flagRow(f *kong.Flag) string { return valueRow(f.String(), f.Value, f.Envs) }

const valuesHead = "\n| argument or flag | default | meaning | variable |\n| --- | --- | --- | --- |\n"

// commonRows returns the rows of the flags that many commands declare alike, by the flag's name.
func commonRows(commands []*kong.Node) map[string]string {
	const many = 8
	uses, common := map[string]int{}, map[string]string{}
	for _, command := range commands {
		for _, f := range visibleFlags(command) {
			row := flagRow(f)
			uses[row]++
			if uses[row] >= many && uses[row] > uses[common[f.Name]] {
				common[f.Name] = row
			}
		}
	}
	return common
}

// commandSection describes a command. It only names the common flags.
func commandSection(command *kong.Node, common map[string]string) string {
	text := fmt.Sprintf("\n## %s\n\n%s\n\n    tributary %s\n", command.FullPath(), pagetest.Cell(command.Help), command.Summary())
	if command.Detail != "" {
		text += "\n```text\n" + strings.TrimSpace(command.Detail) + "\n```\n"
	}
	var rows, named []string
	for _, argument := range command.Positional {
		rows = append(rows, valueRow(argument.Summary(), argument, argument.Tag.Envs))
	}
	for _, f := range visibleFlags(command) {
		if row := flagRow(f); row == common[f.Name] {
			named = append(named, code("--"+f.Name))
		} else {
			rows = append(rows, row)
		}
	}
	if rows != nil {
		text += valuesHead + strings.Join(rows, "")
	}
	if named != nil {
		text += "\n[Common flags](#common-flags): " + strings.Join(named, ", ") + ".\n"
	}
	return text
}

// docs/reference/commands.md has every command and flag that the help shows.
func TestCommandsPage(t *testing.T) {
	commands := visibleCommands(t)
	common := commonRows(commands)
	overview, sections := referenceHead, ""
	for _, command := range commands {
		group := ""
		if g := command.ClosestGroup(); g != nil {
			group = g.Title
		}
		anchor := strings.ReplaceAll(command.FullPath(), " ", "-")
		overview += fmt.Sprintf("| [`%s`](#%s) | %s | %s |\n", command.Path(), anchor, group, pagetest.Cell(command.Help))
		sections += commandSection(command, common)
	}
	sections += "\n## Common flags\n" + valuesHead + strings.Join(slices.Sorted(maps.Values(common)), "")
	pagetest.Keep(t, "../../docs/reference/commands.md", overview+sections)
}
