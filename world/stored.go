package world

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"tributary/internal/base/rng"
	"tributary/objective/rl"
)

// Stored rollouts are a CSV file with a row for each move, episode after episode.

// moveColumns are the names of a move's numbers.
func moveColumns(inputs int) []string {
	names := []string{"action", "reward", "terminated", "truncated"}
	for _, prefix := range []string{"observation_", "next_observation_"} {
		for i := range inputs {
			names = append(names, prefix+strconv.Itoa(i))
		}
	}
	return names
}

// WriteMoves writes the transitions of the episodes to w, in the CSV format that [Source.ReadMoves] reads.
func WriteMoves(w io.Writer, episodes []Episode) error {
	rows := [][]string{append([]string{"episode"}, moveColumns(len(episodes[0][0].Observation))...)}
	for i, e := range episodes {
		for _, m := range e {
			row := []string{strconv.Itoa(i)}
			for _, x := range slices.Concat([]float32{float32(m.Action), float32(m.Reward), oneIf(m.Terminated), oneIf(m.Truncated)}, m.Observation, m.Next) {
				row = append(row, strconv.FormatFloat(float64(x), 'g', -1, 32))
			}
			rows = append(rows, row)
		}
	}
	return csv.NewWriter(w).WriteAll(rows)
}

// ReadMoves parses a CSV file of recorded transitions, for a source with [Config.Stored]. It finds columns by name and
// ignores unknown ones. If semicolons or tabs separate the fields, a comma is a decimal point.
func (s *Source) ReadMoves(file []byte) ([]Move, error) {
	w := gamesOf(s.World)
	if s.config.Name == Logged && !w.actionsOnly {
		return w.readMoves(file, s.loss.Name+" needs reward, terminated, truncated and next_observation_0, … too; the objective cloning does not")
	}
	return w.readMoves(file, fmt.Sprintf("want moves of %s, with observations of %d numbers, as tributary play -o FILE.csv writes them", s.config.Name, w.spec.Inputs))
}

// gamesOf returns the part of w that takes stored moves, or nil if it takes none.
func gamesOf(w World) *games {
	if l, ok := w.(*logged); ok {
		return l.games
	}
	g, _ := w.(*games)
	return g
}

// moveRows returns a reader of the rows of a file, of which the first is the header.
func moveRows(file []byte) *csv.Reader {
	file = fromHeader(file)
	rows := csv.NewReader(bytes.NewReader(file))
	if i := bytes.IndexAny(file, ",;\t|"); i >= 0 {
		rows.Comma = rune(file[i])
	}
	rows.FieldsPerRecord = -1
	return rows
}

// readMoves implements [Source.ReadMoves]. advice ends the error for a header that does not fit.
func (w *games) readMoves(file []byte, advice string) ([]Move, error) {
	rows := moveRows(file)
	head, _ := rows.Read() // without one, the first column is missing
	names := moveColumns(w.spec.Inputs)
	if w.compared() {
		names, advice = append(names, "episode", "preferred_to"), "want moves with the columns episode, preferred_to, action, observation_0, …"
	}
	at, err := locate(head, names, w.actionsOnly)
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, advice)
	}
	var moves []Move
	for {
		row, err := rows.Read()
		switch {
		case err == io.EOF && len(moves) == 0:
			return nil, errors.New("no moves below the header: tributary play -o FILE.csv writes some")
		case err == io.EOF && !w.actionsOnly && !slices.ContainsFunc(moves, func(m Move) bool { return m.Reward != rl.NoReward }):
			return nil, errors.New("no move has a reward: fill in the column reward for some of them")
		case err == io.EOF && !slices.ContainsFunc(moves, hasAction):
			return nil, errors.New("no move has an action: add moves of any quality with their actions, which show what actions do")
		case err == io.EOF && w.compared():
			_, err = comparisons(moves)
			return moves, err
		case err == io.EOF:
			moves[len(moves)-1].Truncated = true // nothing follows it
			return moves, nil
		case err != nil:
			return nil, err
		case strings.TrimSpace(strings.Join(row, "")) == "":
			continue
		case len(row) == len(head) && slices.Equal(row[1:], head[1:]): // Concatenated files repeat the header, perhaps after a byte order mark.
			continue
		}
		line, _ := rows.FieldPos(0)
		if len(row) != len(head) {
			return nil, fmt.Errorf("line %d: %d cells, and the header has %d", line, len(row), len(head))
		}
		x := make([]float32, 4+2*w.spec.Inputs)
		for i, name := range names[:len(x)] {
			if at[i] < 0 {
				continue
			}
			if x[i], err = w.cell(name, row[at[i]], rows.Comma != ','); err != nil {
				return nil, fmt.Errorf("line %d: %s is %.40q: %w", line, name, row[at[i]], err)
			}
		}
		if w.setup.Loss != nil && x[0] == rl.NoAction && x[1] == rl.NoReward {
			return nil, fmt.Errorf("line %d has neither action nor reward: give an expert's observed moves the greatest reward", line)
		}
		m := Move{Action: float64(x[0]), Reward: float64(x[1]), Terminated: x[2] == 1, Truncated: x[3] == 1,
			Observation: x[4:][:w.spec.Inputs], Next: x[4+w.spec.Inputs:], allowed: w.Actions}
		if w.compared() {
			m.episode, m.preferredTo = episodeName(row[at[len(x)]]), episodeName(row[at[len(x)+1]])
		}
		moves = append(moves, m)
	}
}

func hasAction(m Move) bool { return m.Action != rl.NoAction }

// episodeName returns the name in a cell. Data frames write 7 as 7.0 in a column that has empty cells.
func episodeName(cell string) string { return strings.TrimSuffix(strings.TrimSpace(cell), ".0") }

// headerLine matches a line with the names of columns.
var headerLine = regexp.MustCompile(`(?im)^.*(next[_ ]observation|observation[_ ]0)`)

// fromHeader returns a file with empty lines in place of what stands above the names of its
// columns, such as a title or a spreadsheet's sep=.
func fromHeader(file []byte) []byte {
	newline := []byte("\n")
	if file = bytes.TrimPrefix(file, []byte("\ufeff")); !bytes.Contains(file, newline) {
		file = bytes.ReplaceAll(file, []byte("\r"), newline)
	}
	if at := headerLine.FindIndex(file); at != nil {
		return append(bytes.Repeat(newline, bytes.Count(file[:at[0]], newline)), file[at[0]:]...)
	}
	return file
}

// columnName returns a cell of a header in the spelling of [moveColumns].
func columnName(cell string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimSpace(cell)), " ", "_")
}

// locate returns the place of each name in a header. With actionsOnly, the reward, the flags and the next observation
// may be missing, and have the place -1.
func locate(head, names []string, actionsOnly bool) ([]int, error) {
	at := slices.Repeat([]int{-1}, len(names))
	for place, name := range head {
		name = columnName(name)
		switch i := slices.Index(names, name); {
		case i >= 0 && at[i] < 0:
			at[i] = place
		case i >= 0 || strings.HasPrefix(name, "observation_"):
			return nil, fmt.Errorf("the column %s is one too many", strings.Trim(strconv.Quote(name), `"`))
		}
	}
	for i, name := range names {
		if at[i] < 0 && (!actionsOnly || !slices.Contains(names[1:4], name) && !strings.HasPrefix(name, "next_")) {
			return nil, fmt.Errorf("the header names no column %s", name)
		}
	}
	return at, nil
}

// cell reads a number of the named column.
func (w *games) cell(name, text string, decimalComma bool) (float32, error) {
	if text = strings.ReplaceAll(strings.TrimSpace(text), "−", "-"); decimalComma {
		text = strings.Replace(text, ",", ".", 1)
	}
	switch l := w.setup.Loss; { // l is nil while only the file's shape is read.
	case text != "" && !strings.EqualFold(text, "nan"):
	case name == "reward" && (w.actionsOnly || l.Policy.MissingRewards):
		return rl.NoReward, nil
	case name == "action" && (l == nil || l.Policy.MissingActions):
		return rl.NoAction, nil
	}
	flag := name == "terminated" || name == "truncated"
	if b, err := strconv.ParseBool(text); flag && err == nil {
		return oneIf(b), nil
	}
	switch x, err := strconv.ParseFloat(text, 32); {
	case flag && (err != nil || x != 0 && x != 1):
		return 0, errors.New("want 0 or 1")
	case err != nil || math.IsNaN(x) || math.IsInf(x, 0):
		return 0, errors.New("want a finite number")
	case name == "action" && w.Actions > 0 && (x != math.Floor(x) || x < 0 || x >= float64(w.Actions)):
		return 0, fmt.Errorf("want a whole number from 0 to %d", w.Actions-1)
	default:
		return float32(x), nil
	}
}

// Store sets the recorded transitions that the source learns from, as returned by [Source.ReadMoves]. It does not
// modify them.
func (s *Source) Store(moves []Move) {
	w := gamesOf(s.World)
	if w.stored = moves; w.compared() {
		w.pairs, _ = comparisons(moves) // ReadMoves has checked them.
	}
	if l, ok := s.World.(*logged); ok {
		l.store(moves)
	}
}

// recall fills the columns with a prefix from the stored moves: for each game consecutive
// ones, from a random place.
func (w *games) recall(r *Rollout, prefix string, k rng.Key) {
	put := w.writer(r, prefix)
	for g := range w.setup.Games {
		from := k.WithString("stored").IntN(uint64(g), len(w.stored))
		for t := range w.setup.Steps {
			put(g*w.setup.Steps+t, &w.stored[(from+t)%len(w.stored)])
		}
	}
}
