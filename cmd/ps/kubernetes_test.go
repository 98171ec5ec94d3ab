package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
	"go.yaml.in/yaml/v3"
)

// TestKubernetesManifest checks that the program accepts each command line in the manifests, and that only the
// chown of a volume runs as root. `make lint` validates them against the schemas of Kubernetes.
func TestKubernetesManifest(t *testing.T) {
	text, err := os.ReadFile("../../deploy/kubernetes.yaml")
	if err != nil {
		t.Fatal(err)
	}
	job, err := os.ReadFile("../../deploy/job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	text = slices.Concat(text, []byte("---\n"), job)
	type security struct {
		RunAsNonRoot             bool  `yaml:"runAsNonRoot"`
		RunAsUser                int   `yaml:"runAsUser"`
		AllowPrivilegeEscalation *bool `yaml:"allowPrivilegeEscalation"`
	}
	type mount struct {
		Path string `yaml:"mountPath"`
	}
	type container struct {
		Name     string
		Command  []string
		Args     []string
		Mounts   []mount `yaml:"volumeMounts"`
		Env      []struct{ Name, Value string }
		Security security                                  `yaml:"securityContext"`
		Ready    struct{ Exec struct{ Command []string } } `yaml:"readinessProbe"`
	}
	type pod struct {
		Containers []container
		Grace      int      `yaml:"terminationGracePeriodSeconds"`
		Security   security `yaml:"securityContext"`
	}
	parse := func(args []string) *kong.Context {
		k, err := kong.Must(&grammar{}, kong.DefaultEnvars("TRIBUTARY")).Parse(args)
		if err != nil {
			t.Fatalf("%q: %v", args, err)
		}
		return k
	}
	var names []string
	for in := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var object struct {
			Kind string
			Spec struct{ Template struct{ Spec pod } }
		}
		if err := in.Decode(&object); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		p := object.Spec.Template.Spec
		for _, c := range p.Containers {
			names = append(names, c.Name)
			if slices.Equal(c.Command, []string{"chown", "10001:10001", "/data"}) && slices.Equal(c.Mounts, []mount{{"/data"}}) {
				continue // fsGroup does not apply to a ReadWriteMany volume.
			}
			if escalates := c.Security.AllowPrivilegeEscalation; !p.Security.RunAsNonRoot || p.Security.RunAsUser == 0 || escalates == nil || *escalates {
				t.Errorf("container %s may run as root", c.Name)
			}
			switch {
			case c.Name == "train":
				if !slices.Contains(c.Args, "--until-finished") {
					t.Error("the Job would not finish after two evictions")
				}
				if !slices.Contains(c.Args, fmt.Sprintf("--notice=%ds", p.Grace)) {
					t.Errorf("the launcher does not know that it has %d s after SIGTERM", p.Grace)
				}
				if p.Security.RunAsUser != 10001 {
					t.Error("the volume belongs to another user")
				}
				env := map[string]string{}
				for _, variable := range c.Env {
					env[variable.Name] = variable.Value
				}
				if env["USER"] == "" || !slices.Contains(c.Mounts, mount{env["HOME"]}) {
					t.Error("PyTorch would find no user's name, or no home folder that it can write")
				}
			case c.Name != "worker":
				if !slices.Contains(c.Args, "--http=0.0.0.0:9464") {
					t.Errorf("container %s serves no metrics", c.Name)
				}
			case object.Kind != "Deployment" || !slices.Contains(c.Args, "--stay"):
				t.Error("the workers would not come back after an eviction or a resume")
			case !slices.Contains(c.Mounts, mount{"/tmp"}):
				t.Error("the workers have no folder for temporary files")
			}
			flags := parse(c.Args).Flags()
			for _, env := range c.Env {
				if strings.HasPrefix(env.Name, "TRIBUTARY_") && !slices.ContainsFunc(flags, func(f *kong.Flag) bool { return slices.Contains(f.Envs, env.Name) }) {
					t.Errorf("container %s sets %s, which its command does not read", c.Name, env.Name)
				}
			}
			if probe := c.Ready.Exec.Command; len(probe) > 0 {
				parse(probe[1:])
			}
		}
	}
	if want := []string{"broker", "server", "worker", "chown", "train"}; !slices.Equal(names, want) {
		t.Errorf("the containers are %q, want %q", names, want)
	}
}
