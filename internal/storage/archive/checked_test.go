package archive

import (
	"bytes"
	"testing"

	"github.com/gantrymq/gantry/message"
)

func TestCheckedVerifiesThePropertyCRC(t *testing.T) {
	enc := message.Encoder{PropertyCRC: true}
	intact, err := enc.Append(nil, &message.Message{Topic: "T", Body: []byte("b"), Properties: message.NewProperties("amount", "1000")})
	if err != nil {
		t.Fatal(err)
	}
	enc.Patch(intact, 0, 4096, 1)
	for name, tc := range map[string]struct {
		record  []byte
		isValid bool
	}{
		"intact":         {intact, true},
		"another amount": {bytes.Replace(intact, []byte("1000"), []byte("9000"), 1), false},
		"a copied CRC":   {append(bytes.Clone(intact[:len(intact)-11]), "1234567890\x02"...), true},
	} {
		if _, err := (Record{Bytes: tc.record}).Checked(); (err == nil) != tc.isValid {
			t.Errorf("%s: %v", name, err)
		}
	}
}
