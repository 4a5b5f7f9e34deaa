package bank

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/waitlist-go/waitlist"
)

// Account is one account of one bank.
type Account struct {
	Bank   int // index of the bank
	Number int
}

// A Transfer moves money between two accounts. Request is its idempotency key.
type Transfer struct {
	Request string
	From    Account
	To      Account
	Amount  int64
}

// Change adjusts the balance of one account.
type Change struct {
	Account int
	Delta   int64
}

// Changes splits a transfer by bank, sorted by account to avoid local deadlocks. It includes the request's home
// bank, where all attempts with the same key conflict, whichever accounts they name.
func (t Transfer) Changes(banks int) map[waitlist.PeerID][]Change {
	home := crc32.Checksum([]byte(t.Request), crc32.MakeTable(crc32.Castagnoli)) % uint32(banks)
	all := map[waitlist.PeerID][]Change{waitlist.PeerID(home): nil}
	from, to := waitlist.PeerID(t.From.Bank), waitlist.PeerID(t.To.Bank)
	all[from] = append(all[from], Change{t.From.Number, -t.Amount})
	all[to] = append(all[to], Change{t.To.Number, t.Amount})
	for _, changes := range all {
		slices.SortFunc(changes, func(a, b Change) int { return a.Account - b.Account })
	}
	return all
}

// payload is stored with the idempotency key, to detect its reuse.
func (t Transfer) payload() string {
	return fmt.Sprintf("%d from %d/%d to %d/%d", t.Amount, t.From.Bank, t.From.Number, t.To.Bank, t.To.Number)
}

// Validate checks a transfer, given the number of banks.
func (t Transfer) Validate(banks int) error {
	for _, a := range []Account{t.From, t.To} {
		if a.Bank < 0 || a.Bank >= banks {
			return fmt.Errorf("there is no bank %d", a.Bank)
		}
	}
	switch {
	case t.Request == "":
		return errors.New("the request has no name")
	case t.From == t.To:
		return errors.New("both accounts are the same")
	case t.Amount <= 0:
		return errors.New("the amount is not positive")
	}
	return nil
}
