package tape

// Deprecated: Use [Value.SumRows].
func (a Value) Across() Value { return a.SumRows() }

// Deprecated: Use [Value.SumCols].
func (a Value) Down() Value { return a.SumCols() }

// Deprecated: Use [Value.Detach].
func (a Value) Stop() Value { return a.Detach() }

// Deprecated: Use [Value.GatherCols].
func (a Value) Pick(idx []int) Value { return a.GatherCols(idx) }

// Deprecated: Use [Value.ScatterCols].
func (a Value) Place(idx []int, cols int) Value { return a.ScatterCols(idx, cols) }

// Deprecated: Use [Value.ConcatCols].
func (a Value) Beside(b Value) Value { return a.ConcatCols(b) }
