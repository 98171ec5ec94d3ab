package job

import "encoding/json"

// PEFTAdapter says how the library PEFT saves the adapter that a script's job trains. No server reads it.
type PEFTAdapter struct {
	Config json.RawMessage `json:"config,omitempty"` // the content of adapter_config.json
	// Names has PEFT's name for each tensor of the job that belongs into the adapter's file.
	Names map[string]string `json:"names,omitempty"`
	// Problem, if set, says why the job's tensors do not make an adapter's file.
	Problem string `json:"problem,omitempty"`
}
