package access

import "testing"

// A release without variables has stored "${ROOT_PW}" as root's password.
func TestStoredPasswordIsKeptUnlessItIsAVariable(t *testing.T) {
	for stored, want := range map[string]string{"${ROOT_PW}": "rootsecret", "changed": "changed"} {
		c := withUser(t, newUser("root", stored, superUser))
		must(t, c.Prepare())
		if _, err := c.Login("root", want, local); err != nil {
			t.Errorf("stored %q: %v", stored, err)
		}
	}
}

// The servers of a cluster must accept each other after the secret is changed in the settings.
func TestServersSecretFollowsTheSettings(t *testing.T) {
	dir := t.TempDir()
	var c *Control
	for _, secret := range []string{"old-secret", "new-secret"} {
		var err error
		c, err = Open(Config{Authentication: true, InnerCredentials: `{"accessKey":"servers","secretKey":"` + secret + `"}`}, Env{Dir: dir})
		must(t, err)
		must(t, c.Prepare())
		if _, err := c.Login("servers", secret, local); err != nil {
			t.Errorf("%s: %v", secret, err)
		}
	}
	if _, err := c.Login("servers", "old-secret", local); err == nil {
		t.Error("the old secret still counts")
	}
}
