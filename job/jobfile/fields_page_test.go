package jobfile

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"tributary/internal/test/pagetest"
)

// docs/reference/job-fields.md is the output of `tributary fields` as a page.
func TestFieldsPage(t *testing.T) {
	var b strings.Builder
	b.WriteString("# Job fields\n\nAll fields of a [job file](../jobs.md), as `tributary fields` prints them. The sections `federated` and\n`decentralized` are absent by default; their defaults apply once a file has them.\n")
	b.WriteString(`
The column "can change" marks the fields that may differ when a job is resumed, by a command or by its script. There are
these exceptions:

* A search keeps the fields that affect the results of its trials.
* A round keeps its number of invited clients, and a private job keeps its sampling.
* If clients keep state, as in SCAFFOLD, rounds cannot start or cease to wait for all of them.
* The encodings topk, sign and seeds cannot be turned on or off, and a DiLoCo job keeps its encoding.
* A job keeps its number of ranks, also if it took that number from its workers.
`)
	section := ""
	for _, f := range Fields() {
		if s := cmp.Or(sectionOf(f.Path), section, "general"); s != section {
			fmt.Fprintf(&b, "\n## %s\n\n| field | default | range | can change | meaning |\n| --- | --- | --- | --- | --- |\n", s)
			section = s
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s | %s |\n", f.Path, pagetest.Escape(f.Default), pagetest.Cell(f.Range), f.OnResume(), pagetest.Cell(f.Meaning))
	}
	pagetest.Keep(t, "../../docs/reference/job-fields.md", b.String())
}

// sectionOf returns the section that a field is in or is the head of. It returns "" for a field that stands alone.
func sectionOf(path string) string {
	head, _, _ := strings.Cut(path, ".")
	for _, f := range Fields() {
		if strings.HasPrefix(f.Path, head+".") {
			return head
		}
	}
	return ""
}
