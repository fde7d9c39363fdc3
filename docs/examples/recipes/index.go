package recipes

import (
	"context"
	"net/url"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
)

// User is a record that can be found by its email address.
type User struct {
	ID    string
	Email string
}

// Directory stores users with a secondary index. Both buckets need the policy lww and strict quorums.
type Directory struct {
	Users   kv.JSON[User]
	ByEmail kv.JSON[string] // the user's ID, under the key EMAIL/ID
}

// Save writes the index entry first. A failure between the two writes then leaves an entry that Find skips, instead of
// a user that it misses.
func (d Directory) Save(ctx context.Context, u User) error {
	if _, err := d.ByEmail.Put(ctx, emailPrefix(u.Email)+u.ID, u.ID); err != nil {
		return err
	}
	_, err := d.Users.Put(ctx, u.ID, u)
	return err
}

// Find returns the users with an address. It must not delete the entries that it skips, because a Save may be between
// its two writes.
func (d Directory) Find(ctx context.Context, email string) ([]User, error) {
	var found []User
	for entry, err := range d.ByEmail.Scan(ctx, client.ScanOptions{Prefix: emailPrefix(email)}) {
		if err != nil {
			return nil, err
		}

		u, _, err := d.Users.Get(ctx, entry.Value)
		if client.IsAbsent(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if u.Email == email {
			found = append(found, u)
		}
	}
	return found, nil
}

func emailPrefix(email string) string { return url.PathEscape(email) + "/" }
