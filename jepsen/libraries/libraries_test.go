//go:build linux

package libraries

import (
	"cmp"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redis/redis_rate/v10"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/redis/go-redis/v9"
	"github.com/ulule/limiter/v3"
	limiterstore "github.com/ulule/limiter/v3/drivers/store/redis"
)

// testdata is relative to the working directory that TestMain sets.
const testdata = "libraries/testdata"

// Every library runs one of two scenarios, and reports what happened as a line of words.
const (
	// A limiter of five requests an hour receives nine, through each node in turn.
	limiterResult = "admitted admitted admitted admitted admitted limited limited limited limited"
	// One client acquires a lock, and a second on another node cannot. The first extends the lock, as the third node
	// confirms, and releases it. The second then acquires it.
	lockResult = "acquired refused extended released acquired"
)

// program runs the scenario of the library that is its first argument. The others are the URLs of the nodes.
type program struct {
	interpreter, file string
	prepare           func() error // installs the libraries, or checks that they are installed
}

// newNodeProgram returns the program for Node.js. It installs the locked versions of its libraries outside the repository.
func newNodeProgram(t *testing.T) program {
	dir := t.TempDir()
	must.Do(t, os.CopyFS(dir, os.DirFS(testdata)))
	install := sync.OnceValue(func() error {
		cmd := exec.CommandContext(t.Context(), "npm", "ci", "--ignore-scripts", "--no-audit", "--prefer-offline", "--loglevel=error")
		cmd.Dir = dir
		cmd.Stderr = t.Output()
		err := cmd.Run()
		if err != nil && !errors.Is(err, exec.ErrNotFound) {
			t.Errorf("%s: %v", cmd, err)
		}
		return err
	})
	return program{"node", filepath.Join(dir, "libraries.js"), install}
}

// newSystemProgram returns a program whose libraries are installed if the interpreter succeeds with the probe arguments.
func newSystemProgram(t *testing.T, interpreter, file string, probe ...string) program {
	check := func() error { return exec.CommandContext(t.Context(), interpreter, probe...).Run() }
	return program{interpreter, filepath.Join(testdata, file), check}
}

func TestLibraries(t *testing.T) {
	nodeJS := newNodeProgram(t)
	t.Run("no default TTL", func(t *testing.T) { runLibraries(t, startOnLoopback(t), nodeJS) })
	t.Run("default TTL", func(t *testing.T) {
		c := startOnLoopback(t)
		must.Get(c.admin(t).SetBucket(t.Context(), bucket, client.BucketChange{TTL: new("24h")}))(t)
		runLibraries(t, c, nodeJS)
	})
}

func runLibraries(t *testing.T, c *testCluster, nodeJS program) {
	python := newSystemProgram(t, cmp.Or(os.Getenv("HENGE_PYTHON"), "/usr/bin/python3"), "libraries.py", "-c", "import limits, redis")
	php := newSystemProgram(t, "php", "libraries.php", "-r", "require 'Illuminate/autoload.php'; new Redis;")
	for _, library := range []struct {
		name string
		run  func(t *testing.T, c *testCluster, name string) string
		want string
	}{
		{"ulule-limiter", runUluleLimiter, limiterResult},
		{"redis_rate", runRedisRate, limiterResult},
		{"redsync", runRedsync, lockResult},
		{"redislock", runRedislock, lockResult},
		{"rate-limiter-flexible", nodeJS.run, limiterResult},
		{"express-rate-limit", nodeJS.run, limiterResult},
		{"fastify-rate-limit", nodeJS.run, limiterResult},
		{"redlock", nodeJS.run, lockResult},
		{"redis-semaphore", nodeJS.run, lockResult},
		{"limits", python.run, limiterResult},
		{"redis-py", python.run, lockResult},
		{"laravel-throttle", php.run, limiterResult},
		{"laravel-throttle-with-redis", php.run, limiterResult},
	} {
		t.Run(library.name, func(t *testing.T) {
			if got := library.run(t, c, library.name); got != library.want {
				t.Errorf("got  %s\nwant %s", got, library.want)
			}
		})
	}

	// Every key has the expiry that its library has chosen.
	for _, key := range must.Get(c.clients[0].Keys(t.Context(), "*").Result())(t) {
		if ttl := must.Get(c.clients[0].TTL(t.Context(), key).Result())(t); ttl < 0 || ttl > 3*time.Hour {
			t.Errorf("the key %q has the TTL %v, want an hour or two", key, ttl)
		}
	}

	// No library has swallowed an error, and none raises the alert when it connects.
	for _, n := range c.nodes {
		if unsupported := must.Get(n.Status(t.Context()))(t).UnsupportedCommands; len(unsupported) > 0 {
			t.Errorf("%s has received unsupported commands: %v", n.Name, unsupported)
		}
	}
}

func (p program) run(t *testing.T, c *testCluster, name string) string {
	if err := p.prepare(); err != nil {
		t.Skipf("skipped: %s is not installed for %s: %v", name, p.interpreter, err)
	}

	args := append([]string{p.file, name}, c.urls...)
	cmd := exec.CommandContext(t.Context(), p.interpreter, args...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return strings.TrimSpace(string(out))
}

// runLimiter runs the scenario for limiters. admit sends one request through the given client.
func runLimiter(c *testCluster, admit func(*redis.Client) bool) string {
	var words []string
	for i := range 9 {
		words = append(words, choose(admit(c.clients[i%nodeCount]), "admitted", "limited"))
	}
	return strings.Join(words, " ")
}

func choose(condition bool, yes, no string) string {
	if condition {
		return yes
	}
	return no
}

func newUluleLimiter(t *testing.T, client *redis.Client, perHour int64) *limiter.Limiter {
	t.Helper()
	return limiter.New(must.Get(limiterstore.NewStore(client))(t), limiter.Rate{Limit: perHour, Period: time.Hour})
}

func runUluleLimiter(t *testing.T, c *testCluster, key string) string {
	return runLimiter(c, func(client *redis.Client) bool {
		return !must.Get(newUluleLimiter(t, client, 5).Get(t.Context(), key))(t).Reached
	})
}

func runRedisRate(t *testing.T, c *testCluster, key string) string {
	return runLimiter(c, func(client *redis.Client) bool {
		return must.Get(redis_rate.NewLimiter(client).Allow(t.Context(), key, redis_rate.PerHour(5)))(t).Allowed == 1
	})
}

func runRedsync(t *testing.T, c *testCluster, key string) string {
	first := redsync.New(goredis.NewPool(c.clients[0])).NewMutex(key, redsync.WithExpiry(time.Hour))
	second := redsync.New(goredis.NewPool(c.clients[1])).NewMutex(key, redsync.WithExpiry(time.Hour))
	tryLock := func(m *redsync.Mutex) string {
		err := m.TryLock()
		if isTaken(err) {
			return "refused"
		}
		must.Do(t, err)
		return "acquired"
	}
	words := []string{tryLock(first), tryLock(second)}

	redsync.WithExpiry(2 * time.Hour).Apply(first)
	extended := must.Get(first.Extend())(t) && must.Get(c.clients[2].PTTL(t.Context(), key).Result())(t) > time.Hour
	words = append(words, choose(extended, "extended", "unchanged"))

	words = append(words, choose(must.Get(first.Unlock())(t), "released", "kept"))
	return strings.Join(append(words, tryLock(second)), " ")
}

// isTaken reports whether redsync has learned that another client holds the lock.
func isTaken(err error) bool {
	_, taken := errors.AsType[*redsync.ErrTaken](err)
	return taken
}

func runRedislock(t *testing.T, c *testCluster, key string) string {
	obtain := func(node int) (*redislock.Lock, string) {
		lock, err := redislock.Obtain(t.Context(), c.clients[node], key, time.Hour, nil)
		if errors.Is(err, redislock.ErrNotObtained) {
			return nil, "refused"
		}
		must.Do(t, err)
		return lock, "acquired"
	}
	lock, first := obtain(0)
	if lock == nil {
		return first
	}
	_, second := obtain(1)

	must.Do(t, lock.Refresh(t.Context(), 2*time.Hour, nil))
	extended := must.Get(lock.TTL(t.Context()))(t) > time.Hour && must.Get(c.clients[2].PTTL(t.Context(), key).Result())(t) > time.Hour

	must.Do(t, lock.Release(t.Context()))
	_, third := obtain(1)
	return strings.Join([]string{first, second, choose(extended, "extended", "unchanged"), "released", third}, " ")
}
