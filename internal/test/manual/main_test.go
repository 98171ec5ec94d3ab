// Package manual checks the manual against the code, and the source of many packages.
package manual

import (
	"log"
	"os"
	"testing"
)

// testdata is this package's folder of that name, as seen from the manual.
const testdata = "../internal/test/manual/testdata"

// TestMain runs the tests in the folder of the manual.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../../docs"); err != nil {
		log.Fatal(err)
	}
	m.Run()
}
