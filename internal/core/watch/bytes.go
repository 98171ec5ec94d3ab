package watch

import "tributary/measure"

// Progressing reports whether w is a wait for a large checkpoint that a healthy disk is reading or writing. Its text
// then ends with the progress, as in "(120 of 1500 MB)".
func (w *Wait) Progressing() bool {
	return w != nil && w.Kind == ForCheckpoint && measure.EndsWithProgress(w.Text)
}
