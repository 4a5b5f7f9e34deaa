//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/waitlist-go/waitlist"
)

// bank is where one PostgreSQL server, one participant, is found.
type bank struct {
	Name string
	DSN  string
}

// account is one account of one bank.
type account struct {
	Bank   int // index of the bank
	Number int
}

// transfer is what a client asks for. Request is the client's name for it. A client
// that was not told how its transfer ended asks again under the same name, and the
// money moves at most once.
type transfer struct {
	Request string
	From    account
	To      account
	Amount  int64
}

type change struct {
	account int
	delta   int64
}

// changes splits a transfer by bank. Changes of one bank are in the order of accounts, so
// that two transfers never wait for each other in a circle there.
//
// Besides the banks whose accounts change, the request's home takes part. All attempts
// under one name meet there, whatever accounts they are for.
func (t transfer) changes(banks int) map[waitlist.PeerID][]change {
	home := crc32.Checksum([]byte(t.Request), castagnoli) % uint32(banks)
	all := map[waitlist.PeerID][]change{waitlist.PeerID(home): nil}
	from, to := waitlist.PeerID(t.From.Bank), waitlist.PeerID(t.To.Bank)
	all[from] = append(all[from], change{t.From.Number, -t.Amount})
	all[to] = append(all[to], change{t.To.Number, t.Amount})
	for _, changes := range all {
		slices.SortFunc(changes, func(a, b change) int { return a.account - b.account })
	}
	return all
}

// payload is what the request's name stands for.
func (t transfer) payload() string {
	return fmt.Sprintf("%d from %d/%d to %d/%d", t.Amount, t.From.Bank, t.From.Number, t.To.Bank, t.To.Number)
}

// The servers bound what a branch may wait for. Two transfers can wait for each
// other through two servers, where neither sees the circle: the lock timeout turns
// that into a no vote. A branch whose coordinator has stopped between a change and
// the vote is rolled back by the server.
const (
	lockTimeout = 300 * time.Millisecond
	idleTimeout = 5 * time.Second
	callTimeout = 5 * time.Second // for one statement, the way to the server and back included
)

// dial connects to a bank. The name is how a later coordinator finds the connection
// to end it: see fence.
func dial(ctx context.Context, b bank, name string) (*pgx.Conn, error) {
	config, err := pgx.ParseConfig(b.DSN)
	if err != nil {
		return nil, err
	}
	config.ConnectTimeout = callTimeout
	millis := func(d time.Duration) string { return fmt.Sprint(d.Milliseconds()) }
	config.RuntimeParams["application_name"] = name
	config.RuntimeParams["lock_timeout"] = millis(lockTimeout)
	config.RuntimeParams["idle_in_transaction_session_timeout"] = millis(idleTimeout)
	return pgx.ConnectConfig(ctx, config)
}

// run executes a statement or, if it has no arguments, several.
func run(ctx context.Context, conn *pgx.Conn, sql string, args ...any) (pgconn.CommandTag, error) {
	// If the time is up pgx closes the connection. That is as well: nobody knows
	// what the server is doing on it.
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return conn.Exec(ctx, sql, args...)
}

// visit connects to a bank for one piece of work.
func visit(ctx context.Context, b bank, work func(*pgx.Conn) error) error {
	conn, err := dial(ctx, b, "twophase")
	if err == nil {
		defer conn.Close(ctx)
		err = work(conn)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", b.Name, err)
	}
	return nil
}

// createTables makes a bank in a schema of its own. The database itself says no to an
// overdraft and to a request that it has seen: the vote is its, not the coordinator's.
func createTables(ctx context.Context, conn *pgx.Conn, schema string, accounts int, balance int64) error {
	_, err := run(ctx, conn, fmt.Sprintf(`
		create schema %s;
		create table accounts (
			number  int primary key,
			balance bigint not null check (balance >= 0)
		);
		create table requests (
			request text primary key,
			payload text not null
		);
		create table entries (
			request text references requests,
			account int references accounts,
			delta   bigint not null,
			primary key (request, account)
		);
		insert into accounts select n, %d from generate_series(0, %d) n`, schema, balance, accounts-1))
	return err
}

// prepare does a branch's work and prepares it under the transaction's id. A nil
// error is a yes vote: the server promises to commit later, whatever happens to it
// meanwhile. Any error is a no, also one that leaves open whether the server has
// prepared: the resolver finds what such a vote has left behind.
func prepare(ctx context.Context, conn *pgx.Conn, id string, t transfer, changes []change) error {
	err := work(ctx, conn, t, changes)
	if err == nil {
		// PREPARE TRANSACTION takes no parameters; ids are made of harmless letters.
		_, err = run(ctx, conn, fmt.Sprintf("prepare transaction '%s'", id))
	}
	if err != nil && !conn.IsClosed() {
		// If PREPARE failed there is no transaction any more, and this says so
		// with a warning.
		if _, rollbackErr := run(ctx, conn, "rollback"); rollbackErr != nil {
			conn.Close(ctx)
		}
	}
	return err
}

func work(ctx context.Context, conn *pgx.Conn, t transfer, changes []change) error {
	if _, err := run(ctx, conn, "begin"); err != nil {
		return err
	}
	// The name comes first: it waits for an earlier attempt at this request that is
	// still in doubt, and so a no vote for lack of funds is never given to a transfer
	// that has in fact been made.
	made, err := run(ctx, conn, "insert into requests values ($1, $2) on conflict do nothing", t.Request, t.payload())
	if err != nil {
		return err
	}
	if made.RowsAffected() == 0 {
		return nameTaken(ctx, conn, t)
	}
	for _, c := range changes {
		if c.account < math.MinInt32 || c.account > math.MaxInt32 { // the driver cannot even send it
			return &refusal{reasonNoAccount, fmt.Errorf("account %d is out of range", c.account)}
		}
		if _, err := run(ctx, conn, "insert into entries values ($1, $2, $3)", t.Request, c.account, c.delta); err != nil {
			return err
		}
		if _, err := run(ctx, conn, "update accounts set balance = balance + $2 where number = $1", c.account, c.delta); err != nil {
			return err
		}
	}
	return nil
}

// nameTaken says what a transfer's name stands for already.
func nameTaken(ctx context.Context, conn *pgx.Conn, t transfer) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var made string
	if err := conn.QueryRow(ctx, "select payload from requests where request = $1", t.Request).Scan(&made); err != nil {
		return err
	}
	if made != t.payload() {
		return &refusal{reasonOtherPayload, fmt.Errorf("%s is the name of another transfer: %s", t.Request, made)}
	}
	return &refusal{reasonDone, errors.New("made by an earlier attempt")}
}

// settle commits or rolls back what a server has prepared. That it has nothing under
// this id is success: it was told before, and the answer got lost.
func settle(ctx context.Context, conn *pgx.Conn, id string, commit bool) error {
	verb := "rollback"
	if commit {
		verb = "commit"
	}
	_, err := run(ctx, conn, fmt.Sprintf("%s prepared '%s'", verb, id))
	if sqlState(err) == "42704" { // undefined_object
		return nil
	}
	return err
}

// prepared lists the prepared transactions whose id begins with prefix.
func prepared(ctx context.Context, conn *pgx.Conn, prefix string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	rows, err := conn.Query(ctx, `select gid from pg_prepared_xacts
		where database = current_database() and starts_with(gid, $1) order by prepared`, prefix)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// fence ends every connection whose name begins with prefix, except those named keep
// and its own, and returns when they are gone. The process that had opened them may
// be dead while the server is still busy with what it sent last, such as
// PREPARE TRANSACTION. Only when no such work is left is the list of prepared
// transactions final.
func fence(ctx context.Context, conn *pgx.Conn, prefix, keep string) error {
	for {
		var left int
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		err := conn.QueryRow(ctx, `select count(pg_terminate_backend(pid)) from pg_stat_activity
			where starts_with(application_name, $1) and application_name <> $2 and pid <> pg_backend_pid()`,
			prefix, keep).Scan(&left)
		cancel()
		if err != nil || left == 0 {
			return err
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// reason is why a transfer was not made, in a word that a client can act upon.
type reason string

const (
	reasonFunds        reason = "insufficient funds"
	reasonDone         reason = "already done" // an earlier attempt at this request went through
	reasonNoAccount    reason = "no such account"
	reasonOtherPayload reason = "name of another transfer"
	reasonBad          reason = "bad request"
	reasonBusy         reason = "busy"               // try again
	reasonUnreachable  reason = "server unreachable" // try again
	reasonDisk         reason = "log disk full"      // try again: another coordinator takes over
	reasonStopping     reason = "coordinator stopping"
	reasonOther        reason = "other"
)

// again tells whether the same request may succeed later.
func (r reason) again() bool {
	return r == reasonBusy || r == reasonUnreachable || r == reasonDisk || r == reasonStopping
}

// refusal is a no vote.
type refusal struct {
	reason reason
	err    error
}

func (r *refusal) Error() string { return fmt.Sprintf("%s: %v", r.reason, r.err) }
func (r *refusal) Unwrap() error { return r.err }

// refused says why a server voted no. Only an error about the transfer's own data is final.
// Any other is retryable: it does not tell whether an earlier attempt has committed.
func refused(err error) *refusal {
	if no, ok := err.(*refusal); ok {
		return no
	}
	code := sqlState(err)
	switch class := code[:min(2, len(code))]; {
	case class == "40", class == "53", code == "55P03": // deadlock; out of connections, memory or disk; lock timeout
		return &refusal{reasonBusy, err}
	case errors.As(err, new(*pgconn.ConnectError)): // the server has not seen the transfer
		return &refusal{reasonUnreachable, err}
	case code == "23514": // check_violation
		return &refusal{reasonFunds, err}
	case code == "23503": // foreign_key_violation
		return &refusal{reasonNoAccount, err}
	case class == "22", class == "23", class == "54": // invalid value; another constraint; value too large
		return &refusal{reasonOther, err}
	default:
		return &refusal{reasonUnreachable, err}
	}
}

func sqlState(err error) string {
	var answer *pgconn.PgError
	if errors.As(err, &answer) {
		return answer.Code
	}
	return ""
}
