package outbox

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/fsm/command"
)

// newOutbox returns an outbox whose goroutines count in running. receive sets the results of a request's commands.
func newOutbox(t *testing.T, running *sync.WaitGroup, receive func([]Received)) *Outbox {
	return &Outbox{
		Ctx: t.Context(),
		Run: func(f func(context.Context)) { running.Go(func() { f(t.Context()) }) },
		Deliver: func(_ context.Context, body []byte) ([]byte, error) {
			list, err := DecodeRequest(body)
			if err != nil {
				return nil, err
			}
			receive(list)
			return EncodeResponse(list), nil
		},
	}
}

// If the sender didn't yield to runnable clients, the first two commands would each get a request of their own.
func TestWritesOfClientsThatRunTogetherShareARequest(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const clients = 20
	encoded, err := proto.Marshal(&command.Command{Op: &command.Command_Tick{Tick: &command.Tick{}}})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	var requests, commands atomic.Int64
	o := newOutbox(t, &running, func(list []Received) {
		requests.Add(1)
		commands.Add(int64(len(list)))
		for i := range list {
			list[i].Result = &command.Result{Outcome: command.Outcome_CREATED}
		}
	})
	for i := range clients {
		running.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			r, err := o.Send(ctx, contract.Write{}, encoded, 0)
			if err != nil || r.GetOutcome() != command.Outcome_CREATED {
				t.Errorf("client %d: %v, %v", i, r, err)
			}
		})
	}
	running.Wait()
	if requests.Load() > 2 || commands.Load() != clients {
		t.Errorf("%d commands in %d requests", commands.Load(), requests.Load())
	}
}

func TestASecondRequestHasAtLeastAsManyCommandsAsTheFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type request struct {
			commands int
			response chan struct{}
		}
		requests := make(chan request, 10)
		o := &Outbox{
			Ctx: t.Context(),
			Run: func(f func(context.Context)) { go f(t.Context()) },
			Deliver: func(_ context.Context, body []byte) ([]byte, error) {
				list, err := DecodeRequest(body)
				r := request{len(list), make(chan struct{})}
				requests <- r
				<-r.response
				return EncodeResponse(list), err
			},
		}
		write := func(n int) {
			for range n {
				go func() {
					if _, err := o.Send(t.Context(), contract.Write{}, nil, 0); err != nil {
						t.Error(err)
					}
				}()
				synctest.Wait()
			}
		}
		sent := func(commands int) (r request) {
			t.Helper()
			if synctest.Wait(); len(requests) > 0 {
				r = <-requests
			}
			if r.commands != commands {
				t.Fatalf("%d commands were sent, want %d", r.commands, commands)
			}
			return r
		}
		write(5)
		first, second := sent(1), sent(1)
		close(first.response)
		three := sent(3)
		write(2)
		close(second.response)
		sent(0)
		write(1)
		next := sent(3)
		write(1)
		close(three.response)
		sent(0)
		close(next.response)
		close(sent(1).response) // nothing is left behind
		synctest.Wait()
	})
}

func TestABusyOwnerNeitherFillsTheQueueNorARequest(t *testing.T) {
	for name, key := range map[string]command.ConflictKey{"batches": command.Whole, "one document": 2} {
		o := &Outbox{Run: func(func(context.Context)) {}}
		var last *queuedCommand
		enqueue := func(owner fair.Owner, key command.ConflictKey) error {
			last = &queuedCommand{owner: owner, encoded: []byte{1}, key: key, done: make(chan struct{})}
			return o.enqueue(last)
		}
		for range maxQueue {
			if err := enqueue("busy", key); err != nil {
				t.Fatal(err)
			}
		}
		newest := last
		if enqueue("busy", key) == nil {
			t.Errorf("%s: the queue has no bound", name)
		}
		if err := enqueue("other", 6); err != nil {
			t.Fatalf("%s: another owner is refused: %v", name, err)
		}
		if _, ok := errors.AsType[*contract.OverloadError](newest.err); !ok {
			t.Errorf("%s: the busy owner's newest command got %v", name, newest.err)
		}
		if batch := o.take(0); batch[1] != last || len(batch) > maxOwnerEntries+2 {
			t.Errorf("%s: a request has %d commands, and the second is of %q", name, len(batch), batch[1].owner)
		}
	}
}

func TestTheReceiverGivesUpInTimeForItsResponse(t *testing.T) {
	for travel, want := range map[time.Duration]string{
		99 * time.Millisecond:  contract.OutcomeNotApplied,
		101 * time.Millisecond: contract.OutcomeUnknown,
	} {
		synctest.Test(t, func(t *testing.T) {
			var running sync.WaitGroup
			defer running.Wait()
			o := newOutbox(t, &running, func(list []Received) {
				time.Sleep(list[0].Left + travel)
				list[0].Err = contract.ErrExpired
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := o.Send(ctx, contract.Write{}, nil, 0)
			expired := want == contract.OutcomeNotApplied
			if contract.Outcome(err) != want || errors.Is(err, contract.ErrExpired) != expired {
				t.Errorf("request and response take %v: %v, want the outcome %s", travel, err, want)
			}
		})
	}
}
