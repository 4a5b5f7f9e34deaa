//go:build unix

package main

import (
	"context"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"github.com/waitlist-go/waitlist/examples/twophase/internal/bank"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/failpoint"
	"github.com/waitlist-go/waitlist/examples/twophase/internal/harness"
)

func TestRetryAtMaxConnectionsIsNotFinal(t *testing.T) {
	ctx := testContext(t)
	w := newWorkload(t, 1, 100)
	dir := newDir(t)
	c, err := open(ctx, dir, w.Banks, nil)
	require.NoError(t, err)
	paid := transfer("paid", account(0, 0), account(1, 0), 1)
	require.Equal(t, bank.Committed, local{c}.Transfer(ctx, paid).Verdict)
	stopped(t, c)
	c, err = open(ctx, dir, w.Banks, nil) // its voters have no connections yet
	require.NoError(t, err)

	var held []*pgx.Conn
	release := func() {
		for _, conn := range held {
			conn.Close(ctx)
		}
	}
	defer release()
	for _, b := range w.Banks {
		conn, err := bank.Dial(ctx, b, "filler")
		for ; err == nil; conn, err = bank.Dial(ctx, b, "filler") {
			held = append(held, conn)
		}
		require.Equal(t, "53300", bank.SQLState(err), "too_many_connections")
	}
	r := local{c}.Transfer(ctx, paid)
	require.True(t, r.Reason.Retryable(), "%+v", r)

	release()
	require.NoError(t, w.Submit(ctx, local{c}, paid))
	require.Equal(t, bank.ReasonDone, w.Results["paid"].Reason)
	stopped(t, c)
	require.NoError(t, w.Audit(ctx))
}

func TestErrorAboutTheServerIsRetryable(t *testing.T) {
	for _, code := range []string{"08006", "25006", "25P03", "28000", "40001", "42501", "53100", "55000", "57P01", "58030", "XX000"} {
		require.True(t, bank.Classify(&pgconn.PgError{Code: code}).Reason.Retryable(), code)
	}
}

func TestValueOutOfRangeIsFinal(t *testing.T) {
	ctx := testContext(t)
	w := newWorkload(t, 1, 100)
	c, err := open(ctx, newDir(t), w.Banks, nil)
	require.NoError(t, err)
	defer stopped(t, c)
	final := func(tr bank.Transfer) bank.Reason {
		require.NoError(t, w.Submit(ctx, local{c}, tr))
		return w.Results[tr.Request].Reason
	}
	for _, number := range []int64{1 << 31, -1<<31 - 1, math.MaxInt64, -1} {
		missing := account(1, int(number))
		require.Equal(t, bank.ReasonNoAccount, final(transfer("to", account(0, 0), missing, 1)), number)
		require.Equal(t, bank.ReasonNoAccount, final(transfer("from", missing, account(0, 0), 1)), number)
	}
	require.Equal(t, bank.ReasonOther, final(transfer("nul\x00", account(0, 0), account(1, 0), 1)))
}

// outage is a coordinator whose server stays down.
type outage struct{}

func (outage) Transfer(context.Context, bank.Transfer) bank.Result {
	return bank.Result{Verdict: bank.Aborted, Reason: bank.ReasonUnreachable}
}

func TestClientsGiveUpOnADeadServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &harness.Workload{Banks: make([]bank.Database, 2), Accounts: 1}
		began := time.Now()
		require.ErrorContains(t, w.Run(t.Context(), outage{}, 100, 4), string(bank.ReasonUnreachable))
		require.Equal(t, harness.RetryLimit, time.Since(began))
	})
}

func TestDeadServerIsNamed(t *testing.T) {
	ctx := testContext(t)
	w := newWorkload(t, 1, 100)
	victim := testCluster(t).Servers[1]
	require.NoError(t, victim.Kill())
	err := w.Ping(ctx)
	require.NoError(t, victim.Start(ctx))
	require.ErrorContains(t, err, "server is down: south")
	require.NoError(t, w.Ping(ctx))
}

func TestReusingATransferNameWithAnotherPayloadIsRejected(t *testing.T) {
	ctx := testContext(t)
	w := newWorkload(t, 3, 100)
	c, err := open(ctx, newDir(t), w.Banks, nil)
	require.NoError(t, err)
	defer c.close(ctx)
	accounts := []bank.Account{{Bank: 0, Number: 0}, {Bank: 0, Number: 1}, {Bank: 1, Number: 0}, {Bank: 1, Number: 1}}
	for i, name := range []string{"a", "b", "c", "d"} { // each bank is the home of some
		first := transfer(name, accounts[i], accounts[(i+1)%4], 7)
		require.NoError(t, w.Submit(ctx, local{c}, first))
		require.Equal(t, bank.Committed, w.Results[name].Verdict)
		another := func(other bank.Transfer) {
			t.Helper()
			require.Equal(t, bank.ReasonOtherPayload, local{c}.Transfer(ctx, other).Reason, "%+v after %+v", other, first)
		}
		for _, from := range accounts {
			for _, to := range accounts {
				if from != to && (from != first.From || to != first.To) {
					another(transfer(name, from, to, 7))
				}
			}
		}
		another(transfer(name, first.From, first.To, 8))
		another(transfer(name, account(0, 2), account(1, 2), 7))
		require.Equal(t, bank.ReasonDone, local{c}.Transfer(ctx, first).Reason)
	}
	// The name of a transfer that was not made is free.
	require.Equal(t, bank.ReasonFunds, local{c}.Transfer(ctx, transfer("e", accounts[0], accounts[2], 1000)).Reason)
	require.NoError(t, w.Submit(ctx, local{c}, transfer("e", accounts[0], accounts[2], 1)))
	nothingIsParked(t, stopped(t, c))
	require.NoError(t, w.Audit(ctx))
}

// The first attempt pauses before it reaches a server. Its client retries, and then the money arrives.
func TestTransferDoesNotCommitAfterAFinalReplyToItsRetry(t *testing.T) {
	ctx := testContext(t)
	w := newWorkload(t, 1, 100)
	paused, resume := make(chan struct{}), make(chan struct{})
	c, err := open(ctx, newDir(t), w.Banks, failpoint.CrashAt{Step: failpoint.Parked}.Probe(func() { close(paused); <-resume }))
	require.NoError(t, err)
	defer c.close(ctx)
	pay := transfer("pay", account(0, 0), account(1, 0), 150)
	first := make(chan bank.Result, 1)
	go func() { first <- local{c}.Transfer(ctx, pay) }()
	<-paused
	retries := []bank.Result{local{c}.Transfer(ctx, pay), local{c}.Transfer(ctx, pay)}
	require.NoError(t, w.Submit(ctx, local{c}, transfer("deposit", account(1, 0), account(0, 0), 100)))
	close(resume)

	if (<-first).Verdict == bank.Committed { // on a busy machine its votes may time out instead
		for _, r := range retries {
			require.Equal(t, bank.ReasonBusy, r.Reason)
		}
	}
	require.NoError(t, w.Submit(ctx, local{c}, pay), "the name is still busy")
	nothingIsParked(t, stopped(t, c)) // the reply comes before the participants have committed
	require.NoError(t, w.Audit(ctx))
}
