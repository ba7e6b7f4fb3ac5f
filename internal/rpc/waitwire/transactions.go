package waitwire

import "cmp"

// Transactions are those that are neither committed nor rolled back, and are still being checked.
type Transactions struct {
	Total    int64              `json:"total"`
	Groups   []TransactionGroup `json:"groups"`
	Messages []Transaction      `json:"messages"`
	Gaps     []Gap              `json:"gaps,omitempty"`
}

// A Transaction is one open half message.
type Transaction struct {
	BrokerName string `json:"brokerName"`
	Group      string `json:"producerGroup"`
	Topic      string `json:"topic"`
	Since      int64  `json:"sinceTimestamp"`
	Checks     int32  `json:"checks"` // how often a producer was asked for the outcome
	// ProducerConnected says that the broker has a producer to ask.
	ProducerConnected bool `json:"producerConnected"`
	Label
	At int64 `json:"commitLogOffset"` // of its latest copy
}

// Compare puts the oldest transaction first.
func (a Transaction) Compare(b Transaction) int {
	return cmp.Or(cmp.Compare(a.Since, b.Since), cmp.Compare(a.BrokerName, b.BrokerName), cmp.Compare(a.At, b.At))
}

// A TransactionGroup sums up the open transactions of one producer group in one topic of a broker.
type TransactionGroup struct {
	Count      int64       `json:"count"`
	MostChecks int32       `json:"mostChecks"`
	Oldest     Transaction `json:"oldest"`
}

// Compare puts the group with the oldest transaction first.
func (a TransactionGroup) Compare(b TransactionGroup) int { return a.Oldest.Compare(b.Oldest) }

// Merge adds o, and keeps n entries in each list.
func (t *Transactions) Merge(o Transactions, n int) {
	t.Total, t.Gaps = t.Total+o.Total, append(t.Gaps, o.Gaps...)
	t.Groups, t.Messages = merge(t.Groups, o.Groups, n), merge(t.Messages, o.Messages, n)
}

// A TransactionTally makes Transactions of the open transactions of one broker.
type TransactionTally struct {
	total  int64
	groups map[[2]string]*TransactionGroup
	oldest Top[Transaction]
}

// NewTransactionTally returns a tally whose lists have n entries at most.
func NewTransactionTally(n int) *TransactionTally {
	return &TransactionTally{groups: make(map[[2]string]*TransactionGroup), oldest: Top[Transaction]{N: n}}
}

// Add counts a transaction.
func (y *TransactionTally) Add(t Transaction) {
	key := [2]string{t.Group, t.Topic}
	g := y.groups[key]
	if g == nil {
		g = &TransactionGroup{Oldest: t}
		y.groups[key] = g
	} else if t.Since <= g.Oldest.Since && t.Compare(g.Oldest) < 0 {
		g.Oldest = t
	}
	y.total++
	g.Count++
	g.MostChecks = max(g.MostChecks, t.Checks)
	y.oldest.Add(t)
}

// Result returns what was added, after complete has filled in each transaction that is listed.
func (y *TransactionTally) Result(complete func(*Transaction)) Transactions {
	groups := Top[TransactionGroup]{N: y.oldest.N}
	for _, g := range y.groups {
		groups.Add(*g)
	}
	all := Transactions{Total: y.total, Groups: groups.Sorted(), Messages: y.oldest.Sorted()}
	for i := range all.Groups {
		complete(&all.Groups[i].Oldest)
	}
	for i := range all.Messages {
		complete(&all.Messages[i])
	}
	return all
}
