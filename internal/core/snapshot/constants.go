package snapshot

import (
	"fmt"
	"strings"
)

// A constant section holds bytes that no step reads or changes. It has the range of a chunk, and the shard of that
// chunk carries it from the job's initial checkpoint into all later ones.
const constantPrefix = "constant/"

// ConstantLen is the length in bytes of every constant section of a value, except for its last one.
const ConstantLen = 1 << 20

// ConstantName returns the name of the section that holds the job's i-th constant value from a byte offset on.
func ConstantName(i int, at int64) string { return fmt.Sprintf("%s%d/%d", constantPrefix, i, at) }

// IsConstant reports whether a name is a result of [ConstantName].
func IsConstant(name string) bool { return strings.HasPrefix(name, constantPrefix) }
