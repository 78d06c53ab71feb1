// Driver takes locks by redsync, redislock and rueidislock, as the lines of its input say.
// README.md of the folder above describes what it speaks.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sys/unix"
)

type request struct {
	ID      uint64
	Do      string
	Library string
	Client  uint64
	Actor   uint64
	Kind    string
	Name    string
	URL     string
	TTL     int64
	Wait    *int64
	Lease   int64
	Count   int
	load
}

// A client is its connections as the libraries see them, and the lease of who asks for none.
type client struct {
	connections []*redis.Client
	libraries   map[string]library
	lease       time.Duration
}

// An owner is who holds what: an actor of a client holds a name by a library.
type owner struct {
	library       string
	client, actor uint64
	name          string
}

var (
	mu      sync.Mutex
	clients = map[uint64]*client{}
	holds   = map[owner]hold{}
)

func main() {
	log.SetFlags(0)
	requests := json.NewDecoder(os.Stdin)
	answers := json.NewEncoder(os.Stdout)
	var writing sync.Mutex
	for {
		var r request
		if err := requests.Decode(&r); err != nil {
			// At the end of the input nothing is released.
			return
		}
		go func() {
			answer := map[string]any{"id": r.ID, "began": now()}
			value, err := r.serve(context.Background())
			answer["ended"] = now()
			if err != nil {
				answer["error"] = err.Error()
			} else {
				answer["value"] = value
			}
			writing.Lock()
			defer writing.Unlock()
			if err := answers.Encode(answer); err != nil {
				log.Fatal(err)
			}
		}()
	}
}

func (r *request) serve(ctx context.Context) (any, error) {
	if r.Do == "connect" {
		return nil, r.connect(ctx)
	}
	if cmp.Or(r.Kind, "mutex") != "mutex" {
		return nil, fmt.Errorf("unsupported: a %s", r.Kind)
	}
	mu.Lock()
	client := clients[r.Client]
	owner := owner{r.Library, r.Client, r.Actor, r.Name}
	held, had := holds[owner]
	mu.Unlock()
	if !had {
		held = noHold{}
	}
	if client == nil {
		return nil, fmt.Errorf("there is no client %d", r.Client)
	}
	library := client.libraries[r.Library]
	if library == nil {
		return nil, fmt.Errorf("unsupported: the library %q", r.Library)
	}
	lease := cmp.Or(time.Duration(r.Lease)*time.Millisecond, client.lease)

	switch r.Do {
	case "close":
		for _, connection := range client.connections {
			connection.Close()
		}
		if library, ok := library.(*rueidisLibrary); ok {
			library.locker.Close()
		}
		return nil, nil
	case "lock":
		taken, err := r.lock(ctx, library, lease)
		if taken == nil {
			return false, err
		}
		mu.Lock()
		holds[owner] = taken
		mu.Unlock()
		return true, nil
	case "load":
		return r.load.run(ctx, library, r.Name, lease)
	case "keep":
		if library, ok := library.(*rueidisLibrary); ok {
			return library.keep(ctx, r.Name, r.Count, r.Seconds)
		}
	case "unlock":
		return nil, held.unlock(ctx)
	case "extend":
		return held.extend(ctx, lease)
	case "left":
		return held.left(ctx)
	}
	return nil, fmt.Errorf("unsupported: to %s", r.Do)
}

func (r *request) connect(ctx context.Context) error {
	var connections []*redis.Client
	for _, url := range strings.Fields(r.URL) {
		options, err := redis.ParseURL(url)
		if err != nil {
			return err
		}
		connection := redis.NewClient(options)
		if err := connection.Ping(ctx).Err(); err != nil {
			return err
		}
		connections = append(connections, connection)
	}
	connected := &client{
		connections: connections,
		libraries:   libraries(connections),
		lease:       time.Duration(cmp.Or(r.TTL, 30_000)) * time.Millisecond,
	}
	// rueidislock opens its own connection, so only clients that request it get one.
	if r.Library == "rueidislock" && len(connections) == 1 {
		library, err := connectRueidis(r.URL, connected.lease)
		if err != nil {
			return err
		}
		connected.libraries[r.Library] = library
	}
	mu.Lock()
	defer mu.Unlock()
	clients[r.Client] = connected
	return nil
}

func (r *request) lock(ctx context.Context, by library, lease time.Duration) (hold, error) {
	if r.Wait == nil {
		return by.lock(ctx, r.Name, lease)
	}
	if *r.Wait == 0 {
		return by.tryLock(ctx, r.Name, lease)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(*r.Wait)*time.Millisecond)
	defer cancel()
	return by.lock(ctx, r.Name, lease)
}

// now is comparable between processes, unlike the monotonic part of a time.Time.
func now() int64 {
	return clock(unix.CLOCK_MONOTONIC)
}

func clock(id int32) int64 {
	var time unix.Timespec
	if err := unix.ClockGettime(id, &time); err != nil {
		log.Fatal(err)
	}
	return time.Nano()
}
