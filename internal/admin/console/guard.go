package console

// This file has the checks that the HTTP edge shares with the console.

// IsOwn reports whether a name and a password are those of the user from the settings.
func (u Users) IsOwn(name, password string) bool {
	return u.Name != "" && sameSecret(name+":"+password, u.Name+":"+u.Password)
}

// AdmitsHost reports whether a request with this Host header is served. For own see Options.Host.
func (u Users) AdmitsHost(header, own string) bool { return u.Any() || IsLocalHost(header, own) }
