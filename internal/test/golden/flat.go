package golden

import "reflect"

// Flat are all numbers in x, which may be lists of lists, in order.
func Flat(x any) (all []float64) {
	flat(reflect.ValueOf(x), &all)
	return all
}

// Flat are all numbers under a name.
func (v Values) Flat(name string) []float64 { return Flat(v[name]) }

// NearFlat is [Case.Near] whatever the form of the numbers.
func (c *Case) NearFlat(expect Values, name string, got any) {
	c.Helper()
	c.Near(Values{name: expect.Flat(name)}, name, Flat(got))
}
