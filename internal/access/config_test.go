package access

import (
	"fmt"
	"strings"
	"testing"
)

func TestSettingsThatCannotBeHonouredStopTheStart(t *testing.T) {
	for want, cfg := range map[string]Config{
		"namesrvAclEnable":                          {NameServer: true},
		"need a user":                               {Authentication: true},
		"add authenticationEnabled":                 {ACL: true, Authorization: true},
		"plug-ins":                                  {Authentication: true, AuthenticationProvider: "com.example.Ldap"},
		"initAuthenticationUser must":               {Authentication: true, InitUser: `{"username":"root","password":hush}`},
		"innerClientAuthenticationCredentials must": {ACL: true, InnerCredentials: `{"secretKey":"hush"}`},
	} {
		if _, err := Open(cfg, Env{}); !strings.Contains(fmt.Sprint(err), want) || strings.Contains(err.Error(), "hush") {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
