package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
	"golang.org/x/sys/unix"
)

// rueidisLibrary adapts rueidislock, which renews every lock with the TTL of its Locker.
type rueidisLibrary struct {
	locker rueidislock.Locker
	ttl    time.Duration
}

// rueidisHold is an acquired lock. rueidislock cancels ctx when the lock is lost or released.
type rueidisHold struct {
	ctx     context.Context
	release context.CancelFunc
}

// connectRueidis creates a Locker that stores each lock in one key on one server.
func connectRueidis(url string, ttl time.Duration) (*rueidisLibrary, error) {
	options, err := rueidis.ParseURL(url)
	if err != nil {
		return nil, err
	}
	locker, err := rueidislock.NewLocker(rueidislock.LockerOption{
		ClientOption:   options,
		KeyValidity:    ttl,
		KeyMajority:    1,
		NoLoopTracking: true,
		// With one key there is no next key to try, so a shorter timeout only causes retries.
		TryNextAfter: maxWait,
	})
	if err != nil {
		return nil, err
	}
	return &rueidisLibrary{locker, ttl}, nil
}

// maxWait is the time after which a waiter calls WithContext again. With one key per lock, a waiter
// under contention can miss the last release and block although the lock is free.
const maxWait = 100 * time.Millisecond

var errFixedLease = errors.New("unsupported: rueidislock has no fixed leases")

func (l *rueidisLibrary) lock(ctx context.Context, name string, lease time.Duration) (hold, error) {
	if lease != l.ttl {
		return nil, errFixedLease
	}
	for ctx.Err() == nil {
		// rueidislock releases the lock when its context ends, so the timer must stop on success.
		holdCtx, cancel := context.WithCancel(context.Background())
		timer := time.AfterFunc(maxWait, cancel)
		lockCtx, release, err := l.locker.WithContext(holdCtx, name)
		if timedOut := !timer.Stop(); timedOut {
			continue
		}
		if err != nil {
			return nil, err
		}
		return rueidisHold{lockCtx, release}, nil
	}
	return nil, nil
}

func (l *rueidisLibrary) tryLock(
	ctx context.Context, name string, lease time.Duration,
) (hold, error) {
	if lease != l.ttl {
		return nil, errFixedLease
	}
	lockCtx, release, err := l.locker.TryWithContext(context.WithoutCancel(ctx), name)
	if errors.Is(err, rueidislock.ErrNotLocked) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return rueidisHold{lockCtx, release}, nil
}

// keep holds count locks for the given number of seconds and reports how many were lost.
func (l *rueidisLibrary) keep(
	ctx context.Context, name string, count int, seconds float64,
) (any, error) {
	holds := make([]hold, count)
	for i := range holds {
		var err error
		if holds[i], err = l.lock(ctx, fmt.Sprintf("%s:%d", name, i), l.ttl); err != nil {
			return nil, err
		}
	}
	before := clock(unix.CLOCK_PROCESS_CPUTIME_ID)
	time.Sleep(time.Duration(seconds * float64(time.Second)))
	cpu := clock(unix.CLOCK_PROCESS_CPUTIME_ID) - before
	lost := 0
	for _, held := range holds {
		if held.unlock(ctx) != nil {
			lost++
		}
	}
	return map[string]any{"cpu": cpu, "lost": lost}, nil
}

func (h rueidisHold) unlock(context.Context) error {
	lost := h.ctx.Err() != nil
	h.release()
	if lost {
		return errors.New("the lock is no longer held")
	}
	return nil
}

func (rueidisHold) extend(context.Context, time.Duration) (bool, error) {
	return false, errFixedLease
}

func (rueidisHold) left(context.Context) (int64, error) {
	return 0, errors.New("unsupported: rueidislock does not report the TTL")
}
