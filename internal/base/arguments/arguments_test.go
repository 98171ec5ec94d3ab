package arguments

import (
	"os"
	"strings"
	"testing"
)

func TestSecretsAreNotStored(t *testing.T) {
	compared := []string{"--label-key #", "data.label_key=#", "--db #", "#", "#==", "-p#", "--user me:#", "--api-key abc #.yaml",
		"--files " + strings.Repeat("x", 500) + "#", `--config {"login":"#"}`, "--url https://host/#"}
	credentials := []string{"--api-key #", "--hub-token=#", "+db.password=#", "--url s3://me:#@store", "--data s3://store?token=#&a=1",
		`--hub {"token":"#"}`, "--vendor-key sk-0123456789abcdefghij#", "--hf hf_0123456789abcdefghij#", "--auth me:#", "--credentials #",
		"-H Authorization: Bearer #", "-H Authorization: Basic #", "db.auth=#"}
	for i, form := range append(compared, credentials...) {
		a, b := strings.ReplaceAll(form, "#", "first1"), strings.ReplaceAll(form, "#", "second2")
		stored := Stored(a)
		if strings.Contains(stored, "first1") || Stored(stored) != stored || Key(Masked(a)) != Key(stored) {
			t.Errorf("%.40s is stored as %.40s, and then as %.40s", a, stored, Stored(stored))
		}
		if differs := Key(stored) != Key(Stored(b)); differs != (i < len(compared)) {
			t.Errorf("%.40s: two values differ: %t", form, differs)
		}
		x, y := append([]string{"train"}, strings.SplitN(a, " ", 2)...), append([]string{"train"}, strings.SplitN(b, " ", 2)...)
		command := StoredCommand(x)
		if strings.Contains(strings.Join(command, " "), "first1") || IsWhole(command) || !SameArguments(command, x) || SameArguments(command, y) != (i >= len(compared)) {
			t.Errorf("%.40s is stored in a command as %.40q", a, command)
		}
	}
}

func TestHarmlessWordsAreStored(t *testing.T) {
	t.Chdir(t.TempDir())
	before := Stored("--data train.csv")
	if err := os.WriteFile("train.csv", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, option := range []string{"--lr 1e-3", "--gpus 0 1", "model.sizes=64,32", "--amp true", "-n -1", "--opt sgd", "--lr={lr}", "--data train.csv"} {
		if got := Stored(option); got != option {
			t.Errorf("%s is stored as %s", option, got)
		}
	}
	if Key(before) != Key(Stored("--data train.csv")) {
		t.Error("an option differs once its file exists")
	}
}

// The results are those of release 0.10.0, with which its stored options are compared.
func TestMaskedIsTheReleasedForm(t *testing.T) {
	for option, want := range map[string]string{
		"--label-key first":                            "--label-key …ee57",
		"--api-key abc a.yaml":                         "--api-key … …dde0",
		"+db.password=x y":                             "+db.password=… y",
		"--url s3://me:pw@store/a":                     "--url s3://…@store/a",
		"--data s3://store?token=t&sig=abc&a=1":        "--data s3://store?token=…&sig=…41c2&a=1",
		"--hub {\"token\":\"t\",\"pad_token\": \"p\"}": "--hub {\"token\":\"…\",\"pad_token\": \"…9eb1\"}",
		"--bypass now":                                 "--bypass now",
		"--bypass --db-pass x":                         "--bypass --db-pass …1683",
		"--set hf_token=t other_key=v":                 "--set hf_token=… other_key=…3b84",
		"--vendor-key sk-0123456789abcdefghijk":        "--vendor-key …",
		"--größe-key ä":                                "--größe-key …f183",
		"--files " + strings.Repeat("ä", 500):          "--files " + strings.Repeat("ä", 392) + "…bd13",
	} {
		if got := Masked(option); got != want {
			t.Errorf("%s: got %s, want %s", option, got, want)
		}
	}
}
