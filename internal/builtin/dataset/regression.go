package dataset

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
)

// labelOf and numberOf convert between a continuous label and its form in [Examples.Y].
func labelOf(x float32) int32  { return int32(math.Float32bits(x)) }
func numberOf(y int32) float32 { return math.Float32frombits(uint32(y)) }

// Number returns the standardised label of example i. The label must be continuous.
func (d *Examples) Number(i int) float32 { return numberOf(d.Y[i]) }

// Strata returns the class of each example or, if the label is continuous, its decile. Partitions use them to give
// clients different labels. The caller must not change the result.
func (d *Examples) Strata() []int32 {
	if !d.Continuous {
		return d.Y
	}
	sorted := make([]float32, d.N)
	for i := range sorted {
		sorted[i] = d.Number(i)
	}
	slices.Sort(sorted)
	deciles := make([]int32, d.N)
	for i := range deciles {
		below, _ := slices.BinarySearch(sorted, d.Number(i))
		deciles[i] = int32(10 * below / d.N)
	}
	return deciles
}

// splitClasses returns the classes by which a split is stratified. Examples with a continuous label form one class.
func (d *Examples) splitClasses() []int32 {
	if d.Continuous {
		return make([]int32, d.N)
	}
	return d.Y
}

// LabelValue converts a standardised label, or the output of a regression model, to the label's own units.
func (s *Schema) LabelValue(y float32) float64 { return s.Label.Base + s.labelScaling().undo(y) }

func (s *Schema) labelScaling() feature { return feature{offset: s.Label.Center, unit: s.Label.Scale} }

// fitLabel takes the range, the mean and the standard deviation of a continuous label from y.
func (s *Schema) fitLabel(y []int32) {
	c := &s.Label
	var found moments
	for i := range y {
		x := numberOf(y[i])
		if i == 0 {
			c.Min, c.Max = x, x
		}
		c.Min, c.Max = min(c.Min, x), max(c.Max, x)
		found.add(x)
	}
	c.Center, c.Scale = found.mean, cmp.Or(found.deviation(), 1)
}

// scaleLabels standardises the labels of d if they are continuous.
func (s *Schema) scaleLabels(d *Examples) {
	if !s.Regression {
		return
	}
	scaling := s.labelScaling()
	for i := range d.Y {
		d.Y[i] = labelOf(scaling.apply(d.Number(i)))
	}
}

// label returns the entry of [Examples.Y] for a row that has a valid label.
func (s *Schema) label(row Row) int32 {
	if s.Regression {
		return labelOf(s.labelScaling().apply(float32(row.Value - s.Label.Base)))
	}
	return int32(row.Class)
}

// number parses a continuous label, and reports whether the cell holds one.
func (e *encoder) number(cell string) (float64, bool) {
	x, ok := e.label.parse(cell, 64)
	return x, ok && math.Abs(x) <= math.MaxFloat32
}

// unscaledLabel returns the entry of [Examples.Y] for a cell before scaling, and reports whether the cell is valid.
func (e *encoder) unscaledLabel(cell string) (int32, bool) {
	if !e.schema.Regression {
		return e.class(cell)
	}
	x, ok := e.number(cell)
	return labelOf(float32(x - e.schema.Label.Base)), ok
}

// errContinuous and errManyWords are wrapped by the errors for a label that has too many values to be classes.
var (
	errContinuous = errors.New("looks continuous")
	errManyWords  = errors.New("too many to be classes")
)

// decideLabel returns the classes of the label, or none if the label is continuous. It then replaces read, because a
// unit such as $ belongs to the name of a class, but not to a number.
func (s *Source) decideLabel(v *survey, read *verdict) (classes []string, err error) {
	classes, err = v.classes(read)
	amounts := v.numbersOrWords(v.label, true)
	tooMany := errors.Is(err, errContinuous) || errors.Is(err, errManyWords)
	continuous := tooMany && amounts.kind == number && !v.rules.RegressionIfNamed
	open := s.SchemaFile == "" && s.needsClasses() == "" // Nothing but the rows decides.
	detected := s.SchemaFile == "" && continuous || open && v.hasWholeAmounts(&amounts)
	if open && !s.Regression && !detected && err == nil {
		return classes, s.checkClasses(v, &amounts)
	}
	if !s.Regression && !detected || amounts.kind == missing {
		return classes, err
	}
	c, title := &v.columns[v.label], v.title(v.label)
	const advice = "correct the file, or name the column to predict with data.label"
	switch {
	case amounts.kind == word && amounts.open != "":
		return nil, fmt.Errorf("%s: %s", title, amounts.open)
	case c.text != notText:
		return nil, fmt.Errorf("%s is declared as text, by the file or by data.words, and a regression predicts numbers: %s", title, advice)
	case amounts.kind == word && c.word != "":
		return nil, fmt.Errorf("%s has %q in line %d, and a regression predicts numbers: %s", title, c.word, c.wordLine, advice)
	case amounts.kind == word:
		return nil, fmt.Errorf("%s does not hold numbers in one unit, which a regression predicts: %s", title, advice)
	case c.lo == c.hi && !v.partial:
		return nil, oneLabel(title)
	}
	*read = amounts
	return nil, nil
}

// labelDoubt returns a warning if the label is probably not read as the user means it, or "".
func (v *survey) labelDoubt(schema *Schema) string {
	c, title := &v.columns[v.label], v.title(v.label)
	switch {
	case v.rules.RegressionIfNamed:
	case schema.Regression && c.isIndex():
		return title + " counts the rows, so it is probably an identifier: name the column to predict with data.label"
	case !schema.Regression && c.manyLevels() && c.text == notText && c.strangers() == 0:
		return fmt.Sprintf("the numbers in %s are read as %d classes: if they are amounts, set data.regression=true", title, len(schema.Classes))
	}
	return ""
}

// LabelRange holds the smallest and the largest value of a continuous label.
type LabelRange struct {
	Min float64 `json:"min"`
	Max float64 `json:"max"`
}

// labelRange returns the range of the label in its own units.
func (s *Schema) labelRange() *LabelRange {
	value := func(x float32) float64 {
		short, _ := strconv.ParseFloat(fmt.Sprint(x), 64) // This turns the float32 0.1 into the float64 0.1.
		return s.Label.Base + short
	}
	return &LabelRange{value(s.Label.Min), value(s.Label.Max)}
}

// RegressionLine announces a regression and its column. It is empty if the label has classes.
func (s *Summary) RegressionLine() string {
	if s.Regression == nil {
		return ""
	}
	advice := "if that is an identifier, name the column to predict with data.label"
	if s.classesAdvice != "" {
		advice += "; " + s.classesAdvice
	}
	return Printable(fmt.Sprintf("regression on %s, a number from %.12g to %.12g (%s)", s.Label, s.Regression.Min, s.Regression.Max, advice))
}

// RegressionLine is like [Summary.RegressionLine], with the range of the rows that s was derived from.
func (s *Schema) RegressionLine() string {
	if !s.Regression {
		return ""
	}
	return (&Summary{Label: s.labelTitle(), Regression: s.labelRange()}).RegressionLine()
}

// needsClasses returns the job's field for a setting of s that a continuous label cannot follow, or "".
func (s *Source) needsClasses() string {
	switch t := &s.Trial; {
	case t.LabelNoise > 0:
		return "data.label_noise"
	case t.Tail > 1:
		return "data.tail"
	case t.Balance:
		return "data.balance"
	case len(t.Only) > 0:
		return "data.only"
	case s.Target != "":
		return "data.target"
	case s.Columns[Counterpart] != "":
		return "data.columns." + Counterpart
	}
	return ""
}
