package job

import "encoding/json"

// Absent returns the values that fields get when a stored job lacks them, because an older release wrote it. These
// values describe what that release did. A field that is added later must be omitempty, with a zero value that means
// the earlier behaviour, and then needs no entry here. [Default] has the values for new jobs.
func Absent() *Spec {
	return &Spec{
		Closing: Closing{Late: LateDropped, MaxLag: 10},
	}
}

// UnmarshalJSON implements json.Unmarshaler. Fields that b lacks are as in [Absent].
func (s *Spec) UnmarshalJSON(b []byte) error {
	type fields Spec // without this method
	read := fields(*Absent())
	if err := json.Unmarshal(b, &read); err != nil {
		return err
	}
	*s = Spec(read)
	return nil
}
