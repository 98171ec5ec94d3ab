package cli

import "testing"

// serve is a command with a flag that a Service could set.
type serve struct {
	Port int `default:"4222"`
	Host string
}

var served serve // the flags of the latest run

func (c *serve) Run() error {
	served = *c
	return nil
}

// Kubernetes sets variables in every container for each Service in its namespace. They must not be read as flags.
func TestServicesSetNoFlags(t *testing.T) {
	for _, service := range []string{"PS", "TRIBUTARY", "TRIBUTARY_BROKER"} {
		for name, value := range map[string]string{"_SERVICE_HOST": "10.0.0.1", "_SERVICE_PORT": "4333", "_PORT": "tcp://10.0.0.1:4333",
			"_PORT_4333_TCP": "tcp://10.0.0.1:4333", "_PORT_4333_TCP_PROTO": "tcp", "_PORT_4333_TCP_PORT": "4333", "_PORT_4333_TCP_ADDR": "10.0.0.1"} {
			t.Setenv(service+name, value)
		}
	}
	t.Setenv("TRIBUTARY_HOST", "0.0.0.0")
	if code := Main("ps", "", &struct {
		Serve serve `cmd:""`
	}{}, []string{"ps", "serve"}); code != 0 {
		t.Fatalf("exit code %d beside Services named ps and tributary", code)
	}
	if want := (serve{Port: 4222, Host: "0.0.0.0"}); served != want {
		t.Errorf("serves with %+v, want %+v", served, want)
	}
	t.Setenv("TRIBUTARY_PORT", "4444")
	if Main("ps", "", &struct {
		Serve serve `cmd:""`
	}{}, []string{"ps", "serve"}); served.Port != 4444 {
		t.Errorf("TRIBUTARY_PORT=4444 gives port %d", served.Port)
	}
}
