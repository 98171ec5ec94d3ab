package job

import (
	"bytes"
	"compress/flate"
	"encoding/json"
	"fmt"
	"io"
)

// The names of tensors repeat themselves, so a long record shrinks to a small part of its JSON. It then fits into one
// message of a broker, and into one value of the store.
const (
	maxPlainBytes    = 512 << 10 // A longer record is stored deflated.
	maxInflatedBytes = 64 << 20
)

// deflatedRecord is the stored form of a long record. An earlier release refuses it by its format.
type deflatedRecord struct {
	Name     string `json:"name"`
	Format   int    `json:"format"`
	Deflated []byte `json:"deflated"`
}

// deflate returns the stored form of the named job's record, whose JSON is plain.
func deflate(name string, plain []byte) ([]byte, error) {
	if len(plain) <= maxPlainBytes {
		return plain, nil
	}
	var b bytes.Buffer
	w, _ := flate.NewWriter(&b, flate.BestSpeed) // The level is valid, and a buffer takes every write.
	_, _ = w.Write(plain)
	_ = w.Close()
	return json.Marshal(deflatedRecord{name, recordFormat, b.Bytes()})
}

// inflate returns the JSON in the field Deflated of a [deflatedRecord].
func inflate(deflated []byte) ([]byte, error) {
	plain, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(deflated)), maxInflatedBytes+1))
	if err == nil && len(plain) > maxInflatedBytes {
		return nil, fmt.Errorf("it inflates to more than %d MiB", maxInflatedBytes>>20)
	}
	return plain, err
}
