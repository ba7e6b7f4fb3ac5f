package cli

import (
	"testing"
)

func TestCommandsLeaveOutTheCopiesOfADeniedTopic(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const asClerk, leftOut = " --access-key clerk --secret-key clerk-hush", "denied to this user: 1"
		b := startGuarded(t)
		b.says(exitOK, "user create clerk --password clerk-hush")
		b.says(exitOK, "user allow clerk --resource * --actions pub,sub,get,create,update")
		b.says(exitOK, "user deny clerk --topic Salaries --actions sub --force")
		b.says(exitOK, "group create G")
		for _, topic := range []string{"Salaries", "Orders"} {
			b.says(exitOK, "topic create "+topic)
			for _, place := range []string{"%DLQ%G", "%RETRY%G"} {
				b.says(exitOK, "send "+place+" --body body-of-"+topic+" --key key-of-"+topic+" --property RETRY_TOPIC="+topic)
			}
		}
		b.says(exitFailed, "group resend-retries G --topic %RETRY%G"+asClerk, "denied to this user")
		b.says(exitOK, "group resend-retries G --topic %RETRY%G --dry-run", "%RETRY%G_Salaries", "%RETRY%G_Orders")

		b.says(exitOK, "deadletter list G"+asClerk, "key-of-Orders", "!Salaries", leftOut)
		b.says(exitOK, "deadletter export G"+asClerk, "body-of-Orders", "!Salaries", leftOut)
		b.says(exitFound, "deadletter resend G --id unknown"+asClerk, "that this user may read")
		b.says(exitOK, "deadletter resend G --to-topic"+asClerk, "sent to Orders", "!Salaries", leftOut)
		b.says(exitOK, "deadletter list G", "key-of-Salaries", "!key-of-Orders")
	})
}
