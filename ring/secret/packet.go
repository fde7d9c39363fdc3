package secret

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"fmt"
)

// One AES-GCM key may encrypt at most 2^32 packets with random nonces (NIST SP 800-38D, section 8.3), and a large
// cluster sends that many within weeks. Each process therefore derives its own packet key from the secret and a random
// salt. The package comment shows the format.
const (
	packetSenderKey = 2 // the first byte; a plaintext memberlist packet with a label starts with 244
	saltSize        = 16
	// packetOverhead is the number of bytes that Seal adds to a packet.
	packetOverhead = 1 + saltSize + 12 + 16
	// maxSenders limits the cache of per-sender keys. It exceeds the maximum cluster size.
	maxSenders = 8192
)

// senderKey is one process's packet key and the salt from which it is derived.
type senderKey struct {
	salt [saltSize]byte
	key  cipher.AEAD
}

func (k *keySet) deriveSenderKey(salt [saltSize]byte) (cipher.AEAD, error) {
	raw, err := hkdf.Key(sha256.New, k.senders, salt[:], "henge 1 sender", secretSize)
	if err != nil {
		return nil, fmt.Errorf("derive gossip packet key: %w", err)
	}
	block, err := aes.NewCipher(raw)
	if err != nil {
		return nil, fmt.Errorf("create gossip packet cipher: %w", err)
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Seal encrypts a gossip packet with this process's own key.
func (s *Secret) Seal(packet []byte) []byte {
	b := make([]byte, 1, packetOverhead+len(packet))
	b[0] = packetSenderKey
	return s.local.key.Seal(append(b, s.local.salt[:]...), nil, packet, nil)
}

// Open decrypts a packet from Seal. It reports false if none of the trusted secrets authenticates the packet. It caches a
// sender's key only after a packet has authenticated, so that forged salts cannot fill the cache.
func (s *Secret) Open(b []byte) (packet []byte, ok bool) {
	if len(b) < packetOverhead || b[0] != packetSenderKey {
		return nil, false
	}
	salt := [saltSize]byte(b[1:])
	b = b[1+saltSize:]

	s.mu.Lock()
	key := s.senders[salt]
	s.mu.Unlock()
	if key != nil {
		packet, err := key.Open(nil, nil, b, nil)
		return packet, err == nil
	}

	// The packet does not say which secret its sender uses, so try each.
	for _, k := range s.keys {
		key, err := k.deriveSenderKey(salt)
		if err != nil {
			continue
		}
		packet, err = key.Open(nil, nil, b, nil)
		if err != nil {
			continue
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		if s.senders == nil || len(s.senders) >= maxSenders {
			s.senders = make(map[[saltSize]byte]cipher.AEAD)
		}
		s.senders[salt] = key
		return packet, true
	}
	return nil, false
}
