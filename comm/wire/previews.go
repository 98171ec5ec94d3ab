package wire

import "encoding/binary"

// Confirmed names one preview in the payload of a Confirm.
type Confirmed struct{ Chunk, Checksum uint32 }

const confirmedBytes = 8

// AppendConfirmed appends the payload of a Confirm to dst.
func AppendConfirmed(dst []byte, chunks []Confirmed) []byte {
	for _, c := range chunks {
		dst = binary.LittleEndian.AppendUint32(dst, c.Chunk)
		dst = binary.LittleEndian.AppendUint32(dst, c.Checksum)
	}
	return dst
}

// DecodeConfirmed parses the payload of a Confirm. It returns nil if the payload is malformed.
func DecodeConfirmed(payload []byte) (chunks []Confirmed) {
	if len(payload)%confirmedBytes != 0 {
		return nil
	}
	for ; len(payload) > 0; payload = payload[confirmedBytes:] {
		chunks = append(chunks, Confirmed{binary.LittleEndian.Uint32(payload), binary.LittleEndian.Uint32(payload[4:])})
	}
	return chunks
}
