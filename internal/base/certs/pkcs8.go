package certs

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/des"
	"crypto/pbkdf2"
	"crypto/rc4"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"slices"
	"unicode/utf16"
)

// The standard library reads no encrypted PKCS #8. This file has the schemes that OpenSSL writes
// by default (PBES2, RFC 8018) and those that RocketMQ's guides choose because Java 8 reads no
// other (RFC 7292).

const (
	oidPBES2    = "1.2.840.113549.1.5.13"
	oidPBKDF2   = "1.2.840.113549.1.5.12"
	oidSHA1RC4  = "1.2.840.113549.1.12.1.1"
	oidSHA13DES = "1.2.840.113549.1.12.1.3"

	// maxIterations keeps a corrupt file from holding up the start for hours.
	maxIterations = 10_000_000
)

// pbkdf2Hashes are the hashes of PBKDF2 by identifier; SHA-1 needs none.
var pbkdf2Hashes = map[string]func() hash.Hash{
	"": sha1.New, "1.2.840.113549.2.7": sha1.New, "1.2.840.113549.2.9": sha256.New, "1.2.840.113549.2.10": sha512.New384, "1.2.840.113549.2.11": sha512.New,
}

// cbcCiphers are the ciphers of PBES2 by identifier.
var cbcCiphers = map[string]struct {
	keySize int
	new     func(key []byte) (cipher.Block, error)
}{
	"1.2.840.113549.3.7":      {24, des.NewTripleDESCipher},
	"2.16.840.1.101.3.4.1.2":  {16, aes.NewCipher},
	"2.16.840.1.101.3.4.1.22": {24, aes.NewCipher},
	"2.16.840.1.101.3.4.1.42": {32, aes.NewCipher},
}

// A derivation says how a key is made from the password. RFC 7292 has the first two fields only.
type derivation struct {
	Salt       []byte
	Iterations int
	KeySize    int                      `asn1:"optional"`
	Hash       pkix.AlgorithmIdentifier `asn1:"optional"`
}

func readDerivation(a pkix.AlgorithmIdentifier) (d derivation, err error) {
	if _, err = asn1.Unmarshal(a.Parameters.FullBytes, &d); err == nil && (d.Iterations < 1 || d.Iterations > maxIterations) {
		err = fmt.Errorf("it asks for %d iterations", d.Iterations)
	}
	return d, err
}

func unsupported(a pkix.AlgorithmIdentifier) error {
	return fmt.Errorf("its algorithm %v is not supported", a.Algorithm)
}

// decryptPKCS8 returns the content of an EncryptedPrivateKeyInfo.
func decryptPKCS8(der []byte, password string) ([]byte, error) {
	var info struct {
		Scheme pkix.AlgorithmIdentifier
		Data   []byte
	}
	if _, err := asn1.Unmarshal(der, &info); err != nil {
		return nil, err
	}
	switch info.Scheme.Algorithm.String() {
	case oidPBES2:
		return decryptPBES2(info.Scheme, info.Data, password)
	case oidSHA1RC4, oidSHA13DES:
		return decryptPKCS12(info.Scheme, info.Data, password)
	}
	return nil, unsupported(info.Scheme)
}

func decryptPBES2(scheme pkix.AlgorithmIdentifier, data []byte, password string) ([]byte, error) {
	var parts struct{ Derivation, Cipher pkix.AlgorithmIdentifier }
	if _, err := asn1.Unmarshal(scheme.Parameters.FullBytes, &parts); err != nil {
		return nil, err
	}
	if parts.Derivation.Algorithm.String() != oidPBKDF2 {
		return nil, unsupported(parts.Derivation)
	}
	d, err := readDerivation(parts.Derivation)
	if err != nil {
		return nil, err
	}
	newHash, c := pbkdf2Hashes[d.Hash.Algorithm.String()], cbcCiphers[parts.Cipher.Algorithm.String()]
	switch {
	case newHash == nil:
		return nil, unsupported(d.Hash)
	case c.new == nil:
		return nil, unsupported(parts.Cipher)
	}
	key, err := pbkdf2.Key(newHash, password, d.Salt, d.Iterations, c.keySize)
	if err != nil {
		return nil, err
	}
	return decryptCBC(c.new, key, parts.Cipher.Parameters.Bytes, data)
}

func decryptPKCS12(scheme pkix.AlgorithmIdentifier, data []byte, password string) ([]byte, error) {
	const forKey, forIV = 1, 2
	d, err := readDerivation(scheme)
	if err != nil {
		return nil, err
	}
	if scheme.Algorithm.String() == oidSHA13DES {
		return decryptCBC(des.NewTripleDESCipher, d.pkcs12(password, forKey, 24), d.pkcs12(password, forIV, des.BlockSize), data)
	}
	stream, err := rc4.NewCipher(d.pkcs12(password, forKey, 16))
	if err != nil {
		return nil, err
	}
	plain := make([]byte, len(data))
	stream.XORKeyStream(plain, data)
	return plain, nil
}

// pkcs12 derives size bytes for a purpose, by appendix B.2 of RFC 7292 with SHA-1.
func (d derivation) pkcs12(password string, purpose byte, size int) (derived []byte) {
	const width = sha1.BlockSize
	// toBlocks repeats b until it fills whole blocks.
	toBlocks := func(b []byte) []byte { return bytes.Repeat(b, width)[:(len(b)+width-1)/width*width] }
	var text []byte
	for _, unit := range utf16.Encode([]rune(password + "\x00")) {
		text = binary.BigEndian.AppendUint16(text, unit)
	}
	input := slices.Concat(toBlocks([]byte{purpose}), toBlocks(d.Salt), toBlocks(text))
	for len(derived) < size {
		sum := sha1.Sum(input)
		for range d.Iterations - 1 {
			sum = sha1.Sum(sum[:])
		}
		derived = append(derived, sum[:]...)
		// Each block of salt and password, read as a big-endian number, grows by the sum and one.
		addend := toBlocks(sum[:])
		for block := range slices.Chunk(input[width:], width) {
			for i, carry := width-1, 1; i >= 0; i-- {
				carry += int(block[i]) + int(addend[i])
				block[i], carry = byte(carry), carry>>8
			}
		}
	}
	return derived[:size]
}

func decryptCBC(newCipher func([]byte) (cipher.Block, error), key, iv, data []byte) ([]byte, error) {
	block, err := newCipher(key)
	if err != nil {
		return nil, err
	}
	size := block.BlockSize()
	if len(iv) != size || len(data) == 0 || len(data)%size != 0 {
		return nil, errors.New("it is truncated")
	}
	plain := make([]byte, len(data))
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plain, data)
	padding := int(plain[len(plain)-1])
	if padding == 0 || padding > size {
		return nil, errWrongPassword
	}
	return plain[:len(plain)-padding], nil
}
