package remoting

import "github.com/gantrymq/gantry/internal/base/jsonscan"

// Java logs a field that is missing or malformed, and continues with null, 0 or false. A request
// fails only if its handler then needs the value. The fields for which it does not are lax:
// clients leave them out, so we must not insist on them. They are written as their strict
// counterparts are.

func (v *fieldVisitor) laxStr(name string, p *string) {
	if v.mode == fieldsRead {
		v.optStr(name, p)
	} else {
		v.str(name, p)
	}
}

func (v *fieldVisitor) laxBool(name string, p *bool) {
	if v.mode == fieldsRead {
		v.optBool(name, p, false)
	} else {
		v.boolean(name, p)
	}
}

func (v *fieldVisitor) laxI32(name string, p *int32) {
	if v.mode == fieldsRead {
		*p = int32(v.integerOr(name, 32, 0))
	} else {
		v.i32(name, p)
	}
}

func (v *fieldVisitor) laxI64(name string, p *int64) {
	if v.mode == fieldsRead {
		*p = v.integerOr(name, 64, 0)
	} else {
		v.i64(name, p)
	}
}

// laxOptI32 is optI32 for which a malformed value is the same as def.
func (v *fieldVisitor) laxOptI32(name string, p *int32, def int32) {
	if v.mode == fieldsRead {
		*p = int32(v.integerOr(name, 32, int64(def)))
	} else {
		v.optI32(name, p, def)
	}
}

// i64If is mandatory if the request says that it counts, and lax otherwise.
func (v *fieldVisitor) i64If(counts bool, name string, p *int64) {
	if counts {
		v.i64(name, p)
	} else {
		v.laxI64(name, p)
	}
}

// expressionType is optStr for the type of a filter.
func (v *fieldVisitor) expressionType(name string, p *string) {
	v.optStr(name, p)
	if v.mode == fieldsRead {
		*p = usualExpressionType(*p)
	}
}

func (v *fieldVisitor) integerOr(name string, bits uint, def int64) int64 {
	s, _ := v.find(name, false)
	if n, ok := jsonscan.FieldInt(s, bits); ok {
		return n
	}
	return def
}
