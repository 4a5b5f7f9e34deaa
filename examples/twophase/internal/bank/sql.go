// Package bank has the SQL of a participant, and the requests and results that clients see.
package bank

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/jackc/pgx/v5"
)

// CreateTables creates a bank in a new schema. Its constraints reject overdrafts and duplicate requests.
func CreateTables(ctx context.Context, conn *pgx.Conn, schema string, accounts int, balance int64) error {
	_, err := Execute(ctx, conn, fmt.Sprintf(`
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

// Prepare applies changes and prepares them under id. Nil is a yes vote. Any error is a no vote, even if the server
// may have prepared: the resolver rolls that back.
func Prepare(ctx context.Context, conn *pgx.Conn, id string, t Transfer, changes []Change) error {
	err := work(ctx, conn, t, changes)
	if err == nil {
		// PREPARE TRANSACTION takes no parameters. Ids are generated and need no escaping.
		_, err = Execute(ctx, conn, fmt.Sprintf("prepare transaction '%s'", id))
	}
	if err != nil && !conn.IsClosed() {
		// After a failed PREPARE, this only warns that there is no transaction.
		if _, rollbackErr := Execute(ctx, conn, "rollback"); rollbackErr != nil {
			conn.Close(ctx)
		}
	}
	return err
}

func work(ctx context.Context, conn *pgx.Conn, t Transfer, changes []Change) error {
	if _, err := Execute(ctx, conn, "begin"); err != nil {
		return err
	}
	// Insert the key first. That waits for any earlier attempt in doubt, so a transfer that has committed is never
	// reported as lacking funds.
	made, err := Execute(ctx, conn, "insert into requests values ($1, $2) on conflict do nothing", t.Request, t.payload())
	if err != nil {
		return err
	}
	if made.RowsAffected() == 0 {
		return duplicateError(ctx, conn, t)
	}
	for _, c := range changes {
		if c.Account < math.MinInt32 || c.Account > math.MaxInt32 { // the driver cannot even send it
			return &NoVote{ReasonNoAccount, fmt.Errorf("account %d is out of range", c.Account)}
		}
		if _, err := Execute(ctx, conn, "insert into entries values ($1, $2, $3)", t.Request, c.Account, c.Delta); err != nil {
			return err
		}
		if _, err := Execute(ctx, conn, "update accounts set balance = balance + $2 where number = $1", c.Account, c.Delta); err != nil {
			return err
		}
	}
	return nil
}

// duplicateError distinguishes a retry from the reuse of a key for another transfer.
func duplicateError(ctx context.Context, conn *pgx.Conn, t Transfer) error {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	var made string
	if err := conn.QueryRow(ctx, "select payload from requests where request = $1", t.Request).Scan(&made); err != nil {
		return err
	}
	if made != t.payload() {
		return &NoVote{ReasonOtherPayload, fmt.Errorf("%s is the name of another transfer: %s", t.Request, made)}
	}
	return &NoVote{ReasonDone, errors.New("made by an earlier attempt")}
}

// Finish commits or rolls back a prepared transaction. An unknown id means that an earlier call succeeded.
func Finish(ctx context.Context, conn *pgx.Conn, id string, commit bool) error {
	verb := "rollback"
	if commit {
		verb = "commit"
	}
	_, err := Execute(ctx, conn, fmt.Sprintf("%s prepared '%s'", verb, id))
	if SQLState(err) == "42704" { // undefined_object
		return nil
	}
	return err
}

// ListPrepared lists the prepared transactions whose id begins with prefix.
func ListPrepared(ctx context.Context, conn *pgx.Conn, prefix string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	rows, err := conn.Query(ctx, `select gid from pg_prepared_xacts
		where database = current_database() and starts_with(gid, $1) order by prepared`, prefix)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// Fence terminates all other connections whose name starts with prefix, except keep, and waits until they are gone.
// Until then, a dead coordinator's last PREPARE TRANSACTION may still be running.
func Fence(ctx context.Context, conn *pgx.Conn, prefix, keep string) error {
	for {
		var left int
		ctx, cancel := context.WithTimeout(ctx, CallTimeout)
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
