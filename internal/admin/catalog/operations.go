package catalog

import (
	"context"

	"github.com/gantrymq/gantry/internal/admin"
)

// Operations are what a [Kind] does with its topics or groups. The methods of planner implement and describe them.
//
// They are an interface because every package that names a generic type compiles all methods of that type again.
// Only this package names planner.
type Operations[T Config] interface {
	Initial(name string) T
	Suggest(ctx context.Context, a *admin.Admin, name string) string
	CopiesAt(ctx context.Context, a *admin.Admin, brokers []admin.Broker, name string) ([]Copy[T], error)
	Unkept(ctx context.Context, a *admin.Admin, copies []Copy[T]) []Unkept

	Plan(ctx context.Context, a *admin.Admin, copies []Copy[T], edit Edit[T]) (Plan[T], error)
	Steps(copies []Copy[T], edit Edit[T]) ([]Revision[T], error)
	CarryOut(ctx context.Context, a *admin.Admin, steps []Revision[T]) ([]Revision[T], error)
	WriteAll(ctx context.Context, a *admin.Admin, steps []Revision[T]) []func() error
	ReadBack(ctx context.Context, a *admin.Admin, b admin.Broker, steps []Revision[T]) error
}

// A planner has the Operations of a Kind.
type planner[T Config] struct{ *Kind[T] }

func init() {
	TopicKind.Operations = planner[topicConfig]{TopicKind}
	GroupKind.Operations = planner[groupConfig]{GroupKind}
}
