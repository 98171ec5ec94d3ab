package main

import (
	"os"
	"slices"
	"testing"

	"github.com/alecthomas/kong"
	"go.yaml.in/yaml/v3"
)

// The program accepts each command in deploy/compose.yaml, and reads each variable there. `make compose-test`, which
// needs a container engine, tests the rest of the file.
func TestComposeFile(t *testing.T) {
	b, err := os.ReadFile("../../deploy/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Services map[string]struct {
			Image               string
			Entrypoint, Command []string
			Environment         map[string]string
		}
	}
	if err := yaml.Unmarshal(b, &file); err != nil {
		t.Fatal(err)
	}
	if len(file.Services) < 8 {
		t.Fatalf("only %d services read", len(file.Services))
	}
	for name, s := range file.Services {
		if s.Image != "tributary" {
			continue // This service runs another program.
		}
		args := s.Command
		if slices.Equal(s.Entrypoint, []string{"/worker"}) {
			args = append([]string{"worker"}, args...)
		}
		p, err := kong.New(&grammar{}, kong.DefaultEnvars("TRIBUTARY"))
		if err != nil {
			t.Fatal(err)
		}
		k, err := p.Parse(args)
		if err != nil {
			t.Errorf("service %s: %v", name, err)
			continue
		}
		if k.Command() == "broker" {
			delete(s.Environment, "TRIBUTARY_CREDS") // The manual runs commands in this container.
		}
		for env := range s.Environment {
			if !slices.ContainsFunc(k.Flags(), func(f *kong.Flag) bool { return slices.Contains(f.Envs, env) }) {
				t.Errorf("service %s sets %s, which %s does not read", name, env, k.Command())
			}
		}
	}
}
