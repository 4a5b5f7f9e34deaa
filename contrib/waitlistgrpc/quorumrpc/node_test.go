package quorumrpc_test

import (
	"context"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	"github.com/waitlist-go/waitlist"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc"
	"github.com/waitlist-go/waitlist/contrib/waitlistgrpc/quorumrpc"
	"github.com/waitlist-go/waitlist/debug"
)

func TestWrongConfigGetsAnErrorThatNamesTheField(t *testing.T) {
	run(t, func(c *cluster) {
		server := grpc.NewServer()
		for want, spoil := range map[string]func(*quorumrpc.Config){
			"Cluster: a name must have":          func(c *quorumrpc.Config) { c.Cluster = "" },
			"Name: a name must have":             func(c *quorumrpc.Config) { c.Name = strings.Repeat("x", 257) },
			"Addresses: a name must have":        func(c *quorumrpc.Config) { c.Addresses[""] = "host:1" },
			`Addresses: peer "d" has no address`: func(c *quorumrpc.Config) { c.Addresses["d"] = "" },
			`Addresses: peer "b": `:              func(c *quorumrpc.Config) { c.Addresses["b"] = "%\n" },
			`Members: member "b" has no address`: func(c *quorumrpc.Config) { delete(c.Addresses, "b") },
			`Members: member "a" is repeated`:    func(c *quorumrpc.Config) { c.Members = [][]string{{"a", "a"}} },
			"Members: a set is empty":            func(c *quorumrpc.Config) { c.Members = [][]string{abc, {}} },
			"DialOptions: grpc: no transport":    func(c *quorumrpc.Config) { c.DialOptions = nil },

			`MetadataKeys: key "" must consist`:            func(c *quorumrpc.Config) { c.MetadataKeys = []string{"k", ""} },
			`MetadataKeys: key "a b" must consist`:         func(c *quorumrpc.Config) { c.MetadataKeys = []string{"a b"} },
			`MetadataKeys: key ":path" must consist`:       func(c *quorumrpc.Config) { c.MetadataKeys = []string{":path"} },
			`MetadataKeys: key "\u212a" must consist`:      func(c *quorumrpc.Config) { c.MetadataKeys = []string{"\u212a"} }, // its lower case is k
			"MetadataKeys: a key has 16385 bytes":          func(c *quorumrpc.Config) { c.MetadataKeys = []string{strings.Repeat("k", 16<<10+1)} },
			`MetadataKeys: key "waitlist-x" is reserved`:   func(c *quorumrpc.Config) { c.MetadataKeys = []string{"Waitlist-X"} },
			`MetadataKeys: key "grpc-timeout" is reserved`: func(c *quorumrpc.Config) { c.MetadataKeys = []string{"grpc-timeout"} },
			"Metadata: nothing would be sent":              func(c *quorumrpc.Config) { c.Metadata = func(context.Context) metadata.MD { return nil } },
			"Interceptors: element 1 is nil":               func(c *quorumrpc.Config) { c.Interceptors = []grpc.UnaryServerInterceptor{passOn, nil} },
		} {
			config := c.nodeConfig("a")
			spoil(&config)
			_, err := quorumrpc.New(server, config)
			assert.ErrorContains(c, err, want)
		}
		_, err := quorumrpc.New(nil, c.nodeConfig("a"))
		assert.ErrorContains(c, err, `Members: member "a" is this node, which has no server`)

		valid := c.nodeConfig("a")
		valid.Addresses["a"] = "" // the node ignores its own entry
		valid.MetadataKeys = []string{"abcdefghijklmnopqrstuvwxyz-0123456789_.", strings.Repeat("k", 16<<10)}
		n, err := quorumrpc.New(server, valid)
		require.NoError(c, err, "the failures have left the server as it was")
		assert.ErrorContains(c, n.Ready(), "no method")
		_, err = quorumrpc.New(server, c.nodeConfig("b"))
		assert.ErrorContains(c, err, "already has a node")
		assert.Contains(c, valid.Addresses, "a", "all nodes can share one map")
		assert.NoError(c, n.Shutdown(c.Context()))
		assert.ErrorIs(c, n.Ready(), waitlist.ErrClosed)
	})
}

func TestNodeWithoutMembersCallsOnlyChosenQuorums(t *testing.T) {
	run(t, func(c *cluster) {
		c.members = nil
		a, caller := c.start("a")[0], c.startCaller()
		for _, n := range []*node{a, caller} {
			require.NoError(c, n.SetMembers(c.Context(), addressesOf(abc...), nil))
			assert.NoError(c, n.Ready(), "although b and c are away")
			err := n.put("row")
			assert.ErrorIs(c, err, waitlist.ErrInvalidQuorum)
			assert.ErrorContains(c, err, "waitlist: not parked: invalid quorum: the node has no Members")
			assert.ErrorIs(c, err, waitlist.ErrNotParked)
			for name, works := range map[string]bool{"a": true, "caller": false} {
				chosen := 0
				_, err = n.write.DoQuorum(c.Context(), func(members waitlist.Quorum) waitlist.Quorum {
					assert.Zero(c, members)
					chosen++
					return waitlist.All(n.Roster().ID(name))
				}, say("row"))
				assert.Equal(c, works, err == nil)
				assert.Equal(c, 1, chosen, "calls of choose")
				assert.Equal(c, !works, strings.Contains(errorText(err), "not parked"))
			}
			assert.EqualValues(c, 2, n.write.List().Stats().Refused, "the metrics count both")
		}
		a.broken.Store(true)
		go a.write.DoQuorum(c.Context(), func(waitlist.Quorum) waitlist.Quorum { return waitlist.All(a.Roster().ID("a")) }, nil)
		time.Sleep(timeout)
		assert.ErrorIs(c, a.Ready(), errBroken)
		assert.NoError(c, caller.Ready())
	})
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func TestSetMembersWaitsForEarlierCallsAndRetiresPeers(t *testing.T) {
	run(t, func(c *cluster) {
		a, abd := c.start("a", "b", "c", "d")[0], []string{"a", "b", "d"}
		within := func(d time.Duration, members ...[]string) error {
			ctx, cancel := context.WithTimeout(c.Context(), d)
			defer cancel()
			err := a.SetMembers(ctx, addressesOf(members[len(members)-1]...), members)
			if ctx.Err() != nil {
				assert.ErrorIs(c, err, context.DeadlineExceeded)
			}
			return err
		}
		isConnected := func(name string) bool {
			for _, peer := range a.write.List().PeerHealth() {
				if peer.Peer == a.Roster().ID(name) {
					return true
				}
			}
			return false
		}
		var ended atomic.Bool
		go func() {
			_, err := a.write.DoQuorum(c.Context(), func(q waitlist.Quorum) waitlist.Quorum {
				time.Sleep(5 * time.Second) // has read the old members, but is not parked yet
				return all(q)
			}, say("early"))
			ended.Store(assert.NoError(c, err))
		}()
		synctest.Wait()

		assert.ErrorContains(c, within(timeout, abc, abd), `member "c" has no address`)
		assert.ErrorContains(c, within(timeout, abd), "members have changed, but earlier calls have not ended")
		require.NoError(c, a.putAll("late"))
		assert.False(c, ended.Load())
		time.AfterFunc(timeout, func() { assert.ErrorContains(c, within(timeout, abc), "members are unchanged") })
		require.NoError(c, within(time.Minute, abd))
		assert.True(c, ended.Load())
		assert.False(c, isConnected("c"))
		_, hasLate := c.hosts["c"].stored.Load("late")
		assert.False(c, hasLate)

		// A peer can return, even while its retirement is unfinished.
		assert.ErrorContains(c, within(timeout/2, abc), "former peers are still connected")
		require.NoError(c, within(time.Minute, abd))
		assert.NoError(c, a.putAll("row"))
		assert.True(c, isConnected("d"))
		assert.False(c, isConnected("c"))
		assert.EqualValues(c, 2+2+2, c.hosts["b"].streams.Load(), "a peer that stays keeps its streams from a, c and d")

		assert.ErrorContains(c, within(timeout/2, abc), "former peers are still connected")
		require.NoError(c, within(time.Minute, abc))
		assert.False(c, isConnected("d"), "a second SetMembers must finish the retirement")
		assert.NoError(c, a.putAll("row"), "a retired peer can return at its old address")
	})
}

// Under load, c, d and e replace each other in turn, so each of them also returns.
func TestRoster_MayForgetAPeerOnceSetMembersHasRetiredIt(t *testing.T) {
	for _, forgets := range []bool{false, true} {
		run(t, func(c *cluster) {
			a := c.start("a", "b", "c", "d", "e")[0]
			c.setLatency(50*time.Millisecond, "c", "d", "e")
			firstID := a.Roster().ID("c")
			var callers sync.WaitGroup
			var done atomic.Bool
			for range 3 {
				callers.Go(func() {
					for !done.Load() {
						responses, err := a.write.DoQuorum(c.Context(), all, say("row"))
						if !assert.NoError(c, err) || !assert.Len(c, responses, 3) {
							return
						}
					}
				})
			}
			former := "c"
			for _, next := range []string{"d", "e", "c", "d", "e", "c"} {
				members := []string{"a", "b", next}
				assert.NoError(c, a.SetMembers(c.Context(), addressesOf(members...), [][]string{members}))
				if forgets {
					a.Roster().Forget(former)
				}
				former = next
			}
			done.Store(true)
			callers.Wait()

			known := slices.Sorted(maps.Values(maps.Collect(a.Roster().All())))
			if forgets {
				assert.Equal(c, abc, known)
			} else {
				assert.Equal(c, firstID, a.Roster().ID("c"), "an id must not change by itself")
			}
			assert.Len(c, a.write.List().PeerHealth(), 3)
		})
	}
}

func TestSetMembers_AppliesEvenIfItsContextHasEnded(t *testing.T) {
	run(t, func(c *cluster) {
		a := c.start("a")[0]
		ended, cancel := context.WithCancel(c.Context())
		cancel()
		for i := range 20 { // a select would choose at random
			members := abc[:1+i%2]
			_ = a.SetMembers(ended, addressesOf(abc...), [][]string{members}) // may report the end
			require.Equal(c, len(members) == 1, a.Ready() == nil, "members %v, of which only a runs", members)
		}
	})
}

func TestJointMembersNeedAMajorityOfEachSet(t *testing.T) {
	cde := []string{"c", "d", "e"}
	for _, sets := range [][][]string{{abc, cde}, {cde, abc}} {
		run(t, func(c *cluster) {
			a := c.start("a", "b", "d")[0]
			require.NoError(c, a.SetMembers(c.Context(), addressesOf("b", "c", "d", "e"), sets))
			assert.ErrorContains(c, a.put("row"), "no response from c, e")
			assert.Error(c, a.Ready())
			c.start("e")
			assert.NoError(c, a.put("row"))
			assert.NoError(c, a.Ready())
		})
	}
}

func TestReplicaCountsOnlyUnderItsOwnNames(t *testing.T) {
	run(t, func(c *cluster) {
		a := c.start("a", "b")[0]
		addresses := addressesOf(abc...)
		addresses["c"] = addresses["b"]
		require.NoError(c, a.SetMembers(c.Context(), addresses, [][]string{{"b", "c"}}))
		assert.ErrorIs(c, a.put("row"), waitlist.ErrTimeout)
		assert.ErrorContains(c, a.Ready(), `expected replica "c" of cluster "test", but found replica "b" of cluster "test"`)

		c.start("c")
		time.AfterFunc(timeout/2, func() { assert.NoError(c, a.SetMembers(c.Context(), addressesOf(abc...), [][]string{abc})) })
		assert.NoError(c, a.put("row"), "the parked call follows c to its new address")

		config := c.nodeConfig("caller")
		config.Cluster = "staging"
		stranger := c.startWith(config)
		assert.ErrorIs(c, stranger.put("foreign"), waitlist.ErrTimeout)
		assert.ErrorContains(c, stranger.Ready(), `"staging", but found replica "a" of cluster "test"`)
		assert.Zero(c, c.copies("foreign"))
	})
}

func TestCallWaitsForABrokenStorageToRecover(t *testing.T) {
	for _, broken := range []string{"a", "b"} {
		run(t, func(c *cluster) {
			a := c.start("a", "b")[0]
			c.hosts[broken].broken.Store(true)
			go func() {
				for range 20 {
					time.Sleep(timeout / 2)
					assert.ErrorContains(c, a.Ready(), "disk is broken")
				}
				c.hosts[broken].broken.Store(false)
			}()
			assert.NoError(c, a.put("row", waitlist.Timeout(time.Minute)))
			assert.Contains(c, c.log.String(), "storage does not work: disk is broken")
		})
	}
}

func TestDo_LeavesTheCauseOfARefusedStreamToReadyAndTheLog(t *testing.T) {
	for cause, spoil := range map[string]func(*host, quorumrpc.Config){
		"disk is broken":    func(h *host, _ quorumrpc.Config) { h.broken.Store(true) },
		"but found replica": func(h *host, config quorumrpc.Config) { config.Addresses[h.name] = config.Addresses["a"] },
	} {
		run(t, func(c *cluster) {
			var log logLines // of the caller alone
			config := c.nodeConfig("caller")
			config.Logger = slog.New(slog.NewTextHandler(&log, nil))
			spoil(c.hosts["b"], config)
			spoil(c.hosts["c"], config)
			c.start(abc...)
			caller := c.startWith(config)
			assert.Regexp(c, `peer b has refused the stream with \w+; peer c has refused the stream with \w+$`, caller.put("row"))
			assert.ErrorContains(c, caller.Ready(), cause)
			assert.Contains(c, log.String(), cause)
		})
	}
}

// The Check follows its godoc, on a disk that hangs and ignores the context.
func TestCheck_WithOneDiskAccessAtATimeLeavesNoCallsBehind(t *testing.T) {
	run(t, func(c *cluster) {
		var started, running atomic.Int64
		turn, diskRecovered := make(chan struct{}, 1), make(chan struct{})
		check := func(ctx context.Context) error {
			started.Add(1)
			running.Add(1)
			defer running.Add(-1)
			select {
			case turn <- struct{}{}:
				defer func() { <-turn }()
				<-diskRecovered
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		server := grpc.NewServer(waitlistgrpc.ServerOptions()...)
		defer server.Stop()
		a, err := quorumrpc.New(server, quorumrpc.Config{Cluster: "test", Name: "a", Check: check})
		require.NoError(c, err)
		c.hosts["a"].back.Store(bufconn.Listen(socketBuffer))
		go server.Serve(c.hosts["a"].back.Load())
		c.members = abc[:1]
		caller := c.startCaller()

		time.Sleep(5 * time.Minute)
		synctest.Wait()
		assert.Greater(c, started.Load(), int64(20), "the caller must keep redialing")
		assert.LessOrEqual(c, running.Load(), int64(3), "one call hangs, and one for each method may wait")

		close(diskRecovered)
		time.Sleep(time.Minute)
		assert.NoError(c, caller.Ready())
		assert.NoError(c, a.Shutdown(c.Context()))
	})
}

func TestCheckThatPanicsCountsAsFailed(t *testing.T) {
	run(t, func(c *cluster) {
		config := c.nodeConfig("a")
		config.Members, config.Check = nil, func(context.Context) error { panic("as asked") }
		n, err := quorumrpc.New(grpc.NewServer(), config)
		require.NoError(c, err)
		quorumrpc.Handle(n, quorumrpc.MethodConfig{Name: "m"}, func(context.Context, text) (text, error) { return nil, nil })
		synctest.Wait()
		assert.ErrorContains(c, n.Ready(), "Check has panicked")
		assert.NoError(c, n.Shutdown(c.Context()))
	})
}

func TestConfig_NilLoggerMeansTheDefault(t *testing.T) {
	run(t, func(c *cluster) {
		c.serve = func(context.Context, *host, string, string) error { panic("as asked") }
		config := c.nodeConfig("a")
		defer slog.SetDefault(slog.Default())
		slog.SetDefault(config.Logger)
		config.Logger = nil
		require.Error(c, c.startWith(config).put("row"))
		assert.Contains(c, c.log.String(), `level=ERROR msg="quorumrpc: handler has panicked"`)
		assert.Contains(c, c.log.String(), "peer=b", "the failure of a connection")
	})
}

func TestReadinessDoesNotFlapDuringAFault(t *testing.T) {
	for name, fault := range map[string]struct{ begin, end func(*host) }{
		"disk hangs":     {func(h *host) { h.latency.Store(int64(time.Hour)) }, func(h *host) { h.latency.Store(0) }},
		"peer is frozen": {func(h *host) { h.Freeze() }, func(h *host) { h.FreezeExisting() }},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(c *cluster) {
				c.members = abc[:2]
				a, b := c.start("a", "b")[0], c.hosts["b"]
				time.Sleep(5 * time.Minute)
				require.NoError(c, a.Ready())
				require.EqualValues(c, 2, b.streams.Load(), "idle streams stay")
				fault.begin(b)
				require.Zero(c, c.load("row", a.write).offer(1, 12*time.Second).succeeded)
				for probe := range 120 { // the node gets no traffic now
					require.ErrorIs(c, a.Ready(), waitlist.ErrUnreachable, "probe %d", probe)
					time.Sleep(time.Second / 2)
				}
				fault.end(b)
				time.Sleep(30 * time.Second)
				assert.NoError(c, a.Ready())
				assert.NoError(c, a.put("row"))
			})
		})
	}
}

// debugPage returns a function that loads the debug page of a method, as text.
func debugPage(m *method) func() string {
	handler := debug.Handler(debug.List("", m.List()))
	return func() string {
		page := httptest.NewRecorder()
		handler.ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/?format=text", nil))
		return page.Body.String()
	}
}

// Check passes here, so the replica accepts each new stream.
func TestReplicaWhoseHandlersHangStaysSilentAndUnready(t *testing.T) {
	for _, methodTimeout := range []time.Duration{timeout / 5, timeout} {
		t.Run(methodTimeout.String(), func(t *testing.T) {
			run(t, func(c *cluster) {
				c.members, c.config.List.Timeout = abc[:2], methodTimeout
				c.serve = func(ctx context.Context, h *host, _, request string) error {
					if h.name == "b" && request == "hangs on b" {
						return sleep(ctx, time.Hour)
					}
					return nil
				}
				a := c.start("a", "b")[0]
				page, hanging := debugPage(a.write), c.load("hangs on b", a.write)
				require.NoError(c, a.put("row"))
				hanging.offer(20, 15*time.Second+methodTimeout)
				ready := 0
				for range 40 {
					hanging.offer(20, time.Second)
					require.Contains(c, page(), "silent")
					require.NotErrorIs(c, a.Ready(), waitlist.ErrClosed)
					if a.Ready() == nil {
						ready++
					}
				}
				assert.LessOrEqual(c, ready, 4, "a new stream counts only until its first request")

				c.load("row", a.write).offer(20, 40*time.Second)
				assert.NoError(c, a.Ready())
				assert.NotContains(c, page(), "silent")
			})
		})
	}
}

func TestCallsThatHangOnHealthyReplicasLeaveTheNodeReady(t *testing.T) {
	for name, calls := range map[string]struct{ hung, later int }{
		"one call on an idle node":     {1, 0},
		"calls that another overtakes": {2, 1},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(c *cluster) {
				c.setLatency(timeout/5, abc...)
				a := c.start(abc...)[0]
				require.NoError(c, a.putAll("row"))
				for range calls.hung {
					go a.put("hang")
				}
				synctest.Wait()
				c.burst(a, calls.later, "row")()
				time.Sleep(30 * time.Second)
				require.Contains(c, c.log.String(), "has not responded to a request in time")
				wait := c.burst(a, 1, "row")
				synctest.Wait()
				assert.NoError(c, a.Ready(), "during the next call")
				wait()
			})
		})
	}
}

func TestSlowMethodLeavesTheNodeReadyWithinItsTimeout(t *testing.T) {
	run(t, func(c *cluster) {
		c.config.List.Timeout = time.Minute
		a := c.start(abc...)[0]
		go a.put("hang")
		for second := range 65 {
			require.NoError(c, a.Ready(), "after %d seconds", second)
			time.Sleep(time.Second)
		}
		time.Sleep(10 * time.Second)
		assert.ErrorIs(c, a.Ready(), waitlist.ErrUnreachable)
	})
}

func TestRotationOfConnectionsFailsNoCall(t *testing.T) {
	run(t, func(c *cluster) {
		c.serverOptions = []grpc.ServerOption{grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: 2 * time.Second})}
		a := c.start(abc...)[0]
		c.load("row", a.write).checkAllSucceed(20, 9*timeout)
		assert.Greater(c, a.streams.Load(), int64(12))
	})
}

func TestRollingRestartToNewAddressesFailsNoCall(t *testing.T) {
	run(t, func(c *cluster) {
		nodes, calls := c.start(abc...), c.load("row", c.startCaller().write)
		for _, n := range nodes {
			assert.NoError(c, n.Shutdown(c.Context()))
			synctest.Wait()
			n.Freeze() // the old address drops packets
			calls.checkAllSucceed(20, 3*time.Second)
			n.FreezeExisting() // only new connections reach the new address
			c.startWith(c.nodeConfig(n.name))
			calls.checkAllSucceed(20, 2*time.Second)
		}
	})
}

func TestSlowCheckDoesNotFailTheDial(t *testing.T) {
	run(t, func(c *cluster) {
		c.members = abc[:1]
		c.setLatency(9*time.Second, "a")
		a, caller := c.start("a")[0], c.startCaller()
		time.Sleep(9*time.Second + time.Millisecond)
		assert.NoError(c, caller.Ready())
		assert.EqualValues(c, 2+2, a.checks.Load(), "one for each method and caller")
	})
}

func TestLongQueueKeepsItsStreamWhileEachRequestIsServedInTime(t *testing.T) {
	run(t, func(c *cluster) {
		c.members, c.config = abc[:1], quorumrpc.MethodConfig{List: waitlist.Options{Timeout: time.Hour}, MaxHandlers: 1}
		a, caller := c.start("a")[0], c.startCaller()
		c.setLatency(time.Second, "a")
		c.burst(caller, 50, "row")()
		assert.EqualValues(c, 2, a.streams.Load())
	})
}

func TestShutdownLetsCallsFinishAndDrainsASlowerReplica(t *testing.T) {
	run(t, func(c *cluster) {
		a := c.start(abc...)[0]
		c.setLatency(timeout/4, "a", "b")
		c.setLatency(3*timeout, "c")
		defer c.burst(a, 10, "row")()
		synctest.Wait()
		require.NoError(c, a.Shutdown(c.Context()))
		assert.Equal(c, 3, c.copies("row"))

		assert.ErrorIs(c, a.Ready(), waitlist.ErrClosed)
		assert.ErrorIs(c, a.put("row"), waitlist.ErrClosed)
		assert.ErrorIs(c, a.SetMembers(c.Context(), nil, nil), waitlist.ErrClosed)
		_, err := c.handle(a, "late").Do(c.Context(), nil)
		assert.ErrorIs(c, err, waitlist.ErrClosed)
	})
}

func TestShutdownWaitsForHandlersThatIgnoreTheirContext(t *testing.T) {
	for _, caller := range []int{0, 1} {
		run(t, func(c *cluster) {
			c.serve = func(_ context.Context, h *host, _, _ string) error {
				if h.name == "b" {
					time.Sleep(30 * time.Second)
				}
				return nil
			}
			nodes := c.start(abc...)
			b := nodes[1]
			require.NoError(c, nodes[caller].put("row"))
			synctest.Wait()
			assert.ErrorIs(c, b.shutdownWithin(15*time.Second), context.DeadlineExceeded)

			ctx, cancel := context.WithTimeout(c.Context(), timeout)
			defer cancel()
			assert.NoError(c, waitlistgrpc.Shutdown(ctx, b.server), "the server stops all the same")
			assert.NoError(c, b.Shutdown(c.Context()))
			assert.Zero(c, b.running.Load())
		})
	}
}

func TestShutdown_CancelsCheckAndWaitsForIt(t *testing.T) {
	run(t, func(c *cluster) {
		server, start := grpc.NewServer(), time.Now()
		defer server.Stop()
		a, err := quorumrpc.New(server, quorumrpc.Config{Cluster: "test", Name: "a", Check: func(ctx context.Context) error {
			<-ctx.Done()
			time.Sleep(timeout)
			return nil
		}})
		require.NoError(c, err)
		c.hosts["a"].back.Store(bufconn.Listen(socketBuffer))
		go server.Serve(c.hosts["a"].back.Load())
		c.startCaller()
		assert.NoError(c, a.Shutdown(c.Context()))
		assert.Equal(c, timeout, time.Since(start))
	})
}

func TestShutdown_DoesNotWaitForAnOvertakenRequest(t *testing.T) {
	run(t, func(c *cluster) {
		c.members = abc[:1]
		a := c.start("a")[0]
		// When they are overtaken, one request is long overdue, and the other is not slow yet.
		for _, age := range []time.Duration{2 * timeout, timeout / 100} {
			require.ErrorIs(c, a.put("hang", waitlist.Timeout(age)), waitlist.ErrTimeout)
		}
		require.NoError(c, a.put("row"))
		assert.NoError(c, a.shutdownWithin(2*timeout))
	})
}

func TestShutdown_WithoutAServerReturnsTheErrorOfItsContext(t *testing.T) {
	run(t, func(c *cluster) {
		caller := c.startCaller()
		go func() { assert.ErrorIs(c, caller.put("row"), waitlist.ErrClosed) }()
		synctest.Wait()
		assert.ErrorIs(c, caller.shutdownWithin(timeout/2), context.DeadlineExceeded)
	})
}

func TestSecondShutdownSucceedsAlthoughAPeerIsFrozen(t *testing.T) {
	run(t, func(c *cluster) {
		a := c.start(abc...)[0]
		c.hosts["c"].Freeze()
		require.NoError(c, a.put("row"))
		assert.ErrorContains(c, a.shutdownWithin(timeout), `method "write": pipeline: shutdown canceled the Runs of c`)
		assert.NoError(c, a.shutdownWithin(timeout))
	})
}
