package ledger

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Registration gives a client's name its number, until it is removed.
type Registration struct {
	Name   string `json:"name"`
	Number int    `json:"number"`
}

// Removal frees the number of a registered client.
type Removal struct {
	Registration
	Banned bool `json:"banned,omitempty"` // The name may not register again.
}

// register adds the clients of a Register decision to s.Clients, which copies of the state share.
func (s *State) register(d *Decision) {
	s.Clients = slices.Clone(s.Clients)
	for _, r := range d.Registers {
		s.Clients = append(s.Clients, make([]string, max(0, r.Number+1-len(s.Clients)))...)
		s.Clients[r.Number] = r.Name
	}
	if r := d.Removal; r != nil && s.ClientName(r.Number) == r.Name && r.Name != "" {
		s.Clients[r.Number] = ""
	}
}

// ClientName returns the name that is registered under a number, or "" if there is none.
func (s *State) ClientName(number int) string {
	if number < 0 || number >= len(s.Clients) {
		return ""
	}
	return s.Clients[number]
}

func (d *Decision) checkClients() error {
	for _, r := range d.Registers {
		if r.Name == "" || r.Number < 0 || r.Number >= MaxRanks {
			return fmt.Errorf("client %.70q has the number %d", r.Name, r.Number)
		}
	}
	return nil
}

// byNumber starts a registered client's number where an encoded record would repeat its name. No name contains it.
const byNumber = "#"

// abbreviate replaces the names of registered clients by their numbers, so that a record of 4,096 clients fits into one message.
func abbreviate(workers, clients []string) {
	if len(clients) == 0 {
		return
	}
	numbers := make(map[string]int, len(clients))
	for number, name := range clients {
		numbers[name] = number
	}
	for i, name := range workers {
		if number, ok := numbers[name]; ok && name != "" {
			workers[i] = byNumber + strconv.Itoa(number)
		}
	}
}

// expandNames reverses abbreviate.
func (s *State) expandNames(workers []string) error {
	for i, name := range workers {
		if digits, ok := strings.CutPrefix(name, byNumber); ok && len(s.Clients) > 0 {
			number, err := strconv.Atoi(digits)
			if workers[i] = s.ClientName(number); err != nil || workers[i] == "" {
				return fmt.Errorf("no client %.20q is registered", digits)
			}
		}
	}
	return nil
}

// MostRegistered is like [Most] for a job with up to the given number of registered clients.
func MostRegistered(clients, ranks, shards, recent int) int {
	r := largest(ranks, shards, recent, true)
	for number := range clients {
		r.Clients, r.Evaluators = append(r.Clients, fmt.Sprintf("%064d", number)), append(r.Evaluators, number)
	}
	for rank := range ranks { // A client that was replaced keeps its name.
		r.Last.Ranks[rank] = Member{r.Ranks[rank].Worker, r.Ranks[rank].Incarnation + uint64(ranks)}
	}
	r.Last.Evaluators = r.Evaluators
	for number := range min(clients, MaxRegistrations) {
		r.Last.Registers = append(r.Last.Registers, Registration{r.Clients[number], number})
	}
	return len(r.Encode())
}

// MaxRegistrations limits the clients that one decision registers.
const MaxRegistrations = 256
