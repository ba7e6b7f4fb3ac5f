package vfs

// ExpectSearch says that f is a sparse file of which only a few places will be read, beginning at its
// start. It is a hint, which a file takes by a method of this name.
func ExpectSearch(f File) {
	if s, ok := f.(interface{ ExpectSearch() }); ok {
		s.ExpectSearch()
	}
}
