package compare

import (
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/phrase"
)

// Unkept returns what the subject has been asked for, and one of its replicas does not enforce.
func (c *Comparison) Unkept() []Lack { return unsupported(c.subject.Unkept()) }

// unsupported returns a Lack for each replica that does not enforce something.
func unsupported(unkept []catalog.Unkept) []Lack {
	return admin.Map(unkept, func(u catalog.Unkept) Lack {
		return Lack{Kind: LackUnsupported, Names: u.Names, Loses: u.Loses, Title: phrase.Of("replica that runs RocketMQ"), What: u.What, Remedy: u.Remedy}
	})
}
