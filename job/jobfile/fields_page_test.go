package jobfile

import (
	"fmt"
	"strings"
	"testing"

	"tributary/internal/pagetest"
)

// docs/reference/job-fields.md is the output of `tributary fields` as a page.
func TestFieldsPage(t *testing.T) {
	var b strings.Builder
	b.WriteString("# Job fields\n\nAll fields of a [job file](../jobs.md), as `tributary fields` prints them. The sections `federated` and\n`decentralized` are absent by default; their defaults apply once a file has them.\n")
	section := ""
	for _, f := range Fields() {
		s, _, nested := strings.Cut(f.Path, ".")
		if !nested {
			s = "general"
		}
		if s != section {
			fmt.Fprintf(&b, "\n## %s\n\n| field | default | range | meaning |\n| --- | --- | --- | --- |\n", s)
			section = s
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", f.Path, pagetest.Escape(f.Default), pagetest.Cell(f.Range), pagetest.Cell(f.Meaning))
	}
	pagetest.Keep(t, "../../docs/reference/job-fields.md", b.String())
}
