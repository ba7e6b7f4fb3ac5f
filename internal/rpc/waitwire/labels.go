package waitwire

// Labels returns the labels in d, for a caller that changes them.
func (d *Delays) Labels() (all []*Label) {
	for i := range d.Messages {
		all = append(all, &d.Messages[i].Label)
	}
	return all
}

// Labels returns the labels in t, for a caller that changes them.
func (t *Transactions) Labels() (all []*Label) {
	for i := range t.Groups {
		all = append(all, &t.Groups[i].Oldest.Label)
	}
	for i := range t.Messages {
		all = append(all, &t.Messages[i].Label)
	}
	return all
}

// Labels returns the labels in f, for a caller that changes them.
func (f *Flights) Labels() (all []*Label) {
	for i := range f.Queues {
		all = append(all, &f.Queues[i].Oldest.Label)
	}
	for i := range f.Messages {
		all = append(all, &f.Messages[i].Label)
	}
	return all
}
