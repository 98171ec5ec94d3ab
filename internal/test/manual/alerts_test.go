package manual

import (
	"fmt"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"tributary/internal/test/pagetest"
)

const alertsHead = `# Alerts

This page is generated from [deploy/watch/alerts.yml](../../deploy/watch/alerts.yml), which has these rules for
Prometheus. [Monitoring](../monitoring.md) says how to scrape the [metrics](metrics.md) that they use.

| alert | severity | condition |
| --- | --- | --- |
`

// docs/reference/alerts.md describes every rule of deploy/watch/alerts.yml by the comment above it.
func TestAlerts(t *testing.T) {
	var file struct {
		Groups []struct{ Rules []yaml.Node }
	}
	if err := yaml.Unmarshal([]byte(read(t, "../deploy/watch/alerts.yml")), &file); err != nil {
		t.Fatal(err)
	}
	page := alertsHead
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			page += alertRow(t, rule)
		}
	}
	pagetest.Keep(t, "reference/alerts.md", page)
}

// alertRow returns the table's row for one rule.
func alertRow(t *testing.T, node yaml.Node) string {
	var rule struct {
		Alert  string
		Labels struct{ Severity string }
	}
	if err := node.Decode(&rule); err != nil {
		t.Fatal(err)
	}
	condition := strings.Join(strings.Fields(strings.ReplaceAll(node.HeadComment, "#", "")), " ")
	if condition == "" {
		t.Errorf("alerts.yml needs a comment above %s that says when it fires", rule.Alert)
	}
	return fmt.Sprintf("| `%s` | %s | %s |\n", rule.Alert, rule.Labels.Severity, condition)
}
