package show

import (
	"context"
	"net/http"

	"golang.org/x/crypto/chacha20"

	"gamed/games/trivia"
	"gamed/internal/admin"
)

// checkBytes is the number of zeros before an encrypted picture. They tell a page whether its key is the right one.
const checkBytes = 8

// serveEncryptedPicture lets browsers preload a question's picture without being able to see it. Until the question is asked, they know
// only the hash of the picture's id, and the id itself is the decryption key.
func (s *site) serveEncryptedPicture(w http.ResponseWriter, r *http.Request) {
	hash := r.PathValue("hash")
	s.serveCached(w, r, "encrypted "+hash, func() ([]byte, error) { return s.readEncryptedPicture(r.Context(), hash) })
}

func (s *site) readEncryptedPicture(ctx context.Context, hash string) ([]byte, error) {
	topic, ok := trivia.FileTopicOfHash(hash)
	if !ok {
		return nil, admin.ErrNotFound
	}

	var chunk struct{ File string }
	if err := s.readRow(ctx, topic, trivia.ChunksTable, "0", &chunk); err != nil {
		return nil, err
	}
	picture, err := s.readPicture(ctx, chunk.File)
	if err != nil {
		return nil, err
	}

	cipher, err := chacha20.NewUnauthenticatedCipher([]byte(chunk.File), make([]byte, chacha20.NonceSize)) // each picture has its own key
	if err != nil {
		return nil, err
	}
	content := make([]byte, checkBytes+len(picture))
	copy(content[checkBytes:], picture)
	cipher.XORKeyStream(content, content)
	return content, nil
}
