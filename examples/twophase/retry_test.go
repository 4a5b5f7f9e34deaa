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
)

func TestRetryAtMaxConnectionsIsNotFinal(t *testing.T) {
	ctx := testContext(t)
	o := newOffice(t, 1, 100)
	folder := newFolder(t)
	c, err := open(ctx, folder, o.banks, nil)
	require.NoError(t, err)
	paid := transfer{"paid", account{0, 0}, account{1, 0}, 1}
	require.Equal(t, committed, local{c}.transfer(ctx, paid).Verdict)
	stopped(t, c)
	c, err = open(ctx, folder, o.banks, nil) // its voters have no connections yet
	require.NoError(t, err)

	var held []*pgx.Conn
	release := func() {
		for _, conn := range held {
			conn.Close(ctx)
		}
	}
	defer release()
	for _, b := range o.banks {
		conn, err := dial(ctx, b, "filler")
		for ; err == nil; conn, err = dial(ctx, b, "filler") {
			held = append(held, conn)
		}
		require.Equal(t, "53300", sqlState(err), "too_many_connections")
	}
	r := local{c}.transfer(ctx, paid)
	require.True(t, r.Reason.again(), "%+v", r)

	release()
	require.NoError(t, o.ask(ctx, local{c}, paid))
	require.Equal(t, reasonDone, o.told["paid"].Reason)
	stopped(t, c)
	require.NoError(t, o.audit(ctx))
}

func TestErrorAboutTheServerIsRetryable(t *testing.T) {
	for _, code := range []string{"08006", "25006", "25P03", "28000", "40001", "42501", "53100", "55000", "57P01", "58030", "XX000"} {
		require.True(t, refused(&pgconn.PgError{Code: code}).reason.again(), code)
	}
}

func TestValueOutOfRangeIsFinal(t *testing.T) {
	ctx := testContext(t)
	o := newOffice(t, 1, 100)
	c, err := open(ctx, newFolder(t), o.banks, nil)
	require.NoError(t, err)
	defer stopped(t, c)
	final := func(tr transfer) reason {
		require.NoError(t, o.ask(ctx, local{c}, tr))
		return o.told[tr.Request].Reason
	}
	for _, number := range []int64{1 << 31, -1<<31 - 1, math.MaxInt64, -1} {
		missing := account{1, int(number)}
		require.Equal(t, reasonNoAccount, final(transfer{"to", account{0, 0}, missing, 1}), number)
		require.Equal(t, reasonNoAccount, final(transfer{"from", missing, account{0, 0}, 1}), number)
	}
	require.Equal(t, reasonOther, final(transfer{"nul\x00", account{0, 0}, account{1, 0}, 1}))
}

// outage is a coordinator whose server stays down.
type outage struct{}

func (outage) transfer(context.Context, transfer) result {
	return result{Verdict: aborted, Reason: reasonUnreachable}
}

func TestClientsGiveUpOnADeadServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &office{banks: make([]bank, 2), accounts: 1}
		began := time.Now()
		require.ErrorContains(t, o.serve(t.Context(), outage{}, 100, 4), string(reasonUnreachable))
		require.Equal(t, retryLimit, time.Since(began))
	})
}

func TestDeadServerIsNamed(t *testing.T) {
	ctx := testContext(t)
	o := newOffice(t, 1, 100)
	victim := theServers(t).servers[1]
	require.NoError(t, victim.kill())
	err := o.ping(ctx)
	require.NoError(t, victim.start(ctx))
	require.ErrorContains(t, err, "server is down: south")
	require.NoError(t, o.ping(ctx))
}
