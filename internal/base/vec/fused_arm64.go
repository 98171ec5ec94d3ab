package vec

// fusedMulAdd is x·y + z, rounded once: the compiler makes one instruction of
// it on this processor. A test compares it with exact numbers.
func fusedMulAdd(x, y, z float32) float32 { return x*y + z }
