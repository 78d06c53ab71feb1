//! Key states of the read-write lock on a real server, and Redisson's clients beside ours.
//!
//! C is a client id, A = `C:1`, B = `C:2`. Where we deviate, and on purpose, beyond what
//! `golden.rs` says of the mutex:
//!
//! | Redisson | we | why |
//! |---|---|---|
//! | who writes may read if it is the same thread | who shows the write hold | every hold has an id of its own |
//! | a nested write adds its lease to the TTL | the longer one stays | a dead writer bars others for its TTL |
//! | a write hold that ends above readers tells nobody | it announces `1` | other readers may come |
//! | and leaves the TTL | the longest reader's lease counts | a dead reader bars writers for its TTL |
//! | a reader that goes cuts the TTL of its own write hold | it does not | the write hold is still there |
//! | force-unlock breaks one side | it breaks both | who breaks a lock wants it free |

use std::time::Duration;

use leasehold::testing::{self, Call, RwCall};
use leasehold::{Client, Error, Memory};
use leasehold_test::proxy::{Aim, Point, Then};
use leasehold_test::{HANG, PAST_TTL, Proxy, Server, TTL, waiters_parked};
use tokio::time::{Instant, sleep};

const A: &str = "71b96ce8-2746-4f0c-9d6e-0d0000000000:1";
const B: &str = "71b96ce8-2746-4f0c-9d6e-0d0000000000:2";
/// Unlike [`A`] and [`B`], this id is not one of Leasehold's.
const JAVA: &str = "0a0f2f5c-93c1-4c53-8a5e-5a4b7a1f6c02:1";
const CHANNEL: &str = "redisson_rwlock:{rw}";
const STEM: &str = "{rw}:";
const FREED: &str = "Freed { announced: true }";

/// What a Java thread does to read: its field, a key for each count, the longer TTL.
const JAVA_READ: &str = "
local mode = redis.call('hget', KEYS[1], 'mode')
if mode == 'write' and redis.call('hexists', KEYS[1], ARGV[1] .. ':write') == 0 then
    return redis.call('pttl', KEYS[1])
end
if not mode then redis.call('hset', KEYS[1], 'mode', 'read') end
local count = redis.call('hincrby', KEYS[1], ARGV[1], 1)
redis.call('set', ARGV[2] .. ARGV[1] .. ':rwlock_timeout:' .. count, '1', 'px', ARGV[3])
redis.call('pexpire', KEYS[1], math.max(redis.call('pttl', KEYS[1]), tonumber(ARGV[3])))
return false";

/// And to stop reading: whoever has no key left is dead to it.
const JAVA_READ_UNLOCK: &str = "
local mode = redis.call('hget', KEYS[1], 'mode')
if not mode or redis.call('hexists', KEYS[1], ARGV[1]) == 0 then return false end
local function key(owner, i) return ARGV[2] .. owner .. ':rwlock_timeout:' .. i end
local rest = redis.call('hincrby', KEYS[1], ARGV[1], -1)
if rest == 0 then redis.call('hdel', KEYS[1], ARGV[1]) end
redis.call('del', key(ARGV[1], rest + 1))
if redis.call('hlen', KEYS[1]) > 1 then
    local longest = -3
    local all = redis.call('hgetall', KEYS[1])
    for f = 1, #all, 2 do
        for i = tonumber(all[f + 1]) or 0, 1, -1 do
            longest = math.max(longest, redis.call('pttl', key(all[f], i)))
        end
    end
    if longest > 0 then
        redis.call('pexpire', KEYS[1], longest)
        return 0
    end
    if mode == 'write' then return 0 end
end
redis.call('del', KEYS[1])
redis.call('publish', ARGV[3], '0')
return 1";

/// The end of the write hold is answered when the lease of the read hold is over.
#[tokio::test]
async fn a_downgrade_that_is_answered_after_its_lease_is_a_loss() {
    let server = Server::start().await;
    let proxy = Proxy::start(server.port()).await;
    let patient = Client::builder()
        .call_timeout(HANG)
        .response_timeout(TTL + TTL / 10);
    let client = patient.connect(&proxy.url()).await.unwrap();
    let lock = client.rw_lock("rw").fixed_lease(TTL);
    let writer = lock.write().await.unwrap();
    let release = Aim::script("rw_release");
    proxy.plan(release, Point::AfterExecution, Then::Mute);
    let reader = writer.downgrade().await;
    assert!(matches!(reader, Err(Error::Lost(_))), "{reader:?}");
}

struct Bench {
    server: Server,
    client: Client,
    started: Instant,
}

impl Bench {
    async fn new() -> Self {
        let server = Server::start().await;
        let client = Client::connect(&server.url()).await.unwrap();
        Self {
            server,
            client,
            started: Instant::now(),
        }
    }

    async fn other(&self) -> Client {
        Client::connect(&self.server.url()).await.unwrap()
    }

    async fn call(&self, call: RwCall) -> (String, u64) {
        let reply = testing::call(&self.client, &Call::Rw(call)).await.unwrap();
        let millis = reply.time.map_or(0, |time| time.as_millis());
        (reply.text, u64::try_from(millis).unwrap())
    }

    async fn read(&self, hold: &str, ttl: u64, under: Option<&str>) -> (String, u64) {
        let (hold, ttl) = (hold.parse().unwrap(), Duration::from_millis(ttl));
        self.call(RwCall::Read {
            name: "rw".to_owned(),
            hold,
            count: 1,
            ttl,
            under: under.map(|hold| hold.parse().unwrap()),
        })
        .await
    }

    /// Enters the read side a second time.
    async fn read_again(&self, hold: &str, ttl: u64) {
        let (hold, ttl) = (hold.parse().unwrap(), Duration::from_millis(ttl));
        let again = RwCall::Read {
            name: "rw".to_owned(),
            hold,
            count: 2,
            ttl,
            under: None,
        };
        assert_eq!(self.call(again).await.0, "Held");
    }

    async fn write(&self, hold: &str, count: u64, ttl: u64) -> (String, u64) {
        let (hold, ttl) = (hold.parse().unwrap(), Duration::from_millis(ttl));
        let name = "rw".to_owned();
        self.call(RwCall::Write {
            name,
            hold,
            count,
            ttl,
        })
        .await
    }

    async fn release(&self, hold: &str, leave: u64, writes: bool) -> String {
        let (name, hold) = ("rw".to_owned(), hold.parse().unwrap());
        let call = RwCall::Release {
            name,
            hold,
            leave,
            writes,
        };
        self.call(call).await.0
    }

    /// What the lock has, and about how long it lasts.
    async fn has(&self, fields: &[(&str, &str)], ttl: i64) {
        let mut hash: Vec<(String, String)> = self.server.query(&["HGETALL", "rw"]).await;
        hash.sort();
        let mut fields = fields.to_vec();
        fields.sort_unstable();
        let hash: Vec<_> = hash.iter().map(|(f, v)| (f.as_str(), v.as_str())).collect();
        assert_eq!(hash, fields);
        self.lasts("rw", ttl).await;
    }

    async fn lasts(&self, key: &str, ttl: i64) {
        let left: i64 = self.server.query(&["PTTL", key]).await;
        let elapsed = i64::try_from(self.started.elapsed().as_millis()).unwrap();
        assert!(
            left <= ttl && left > (ttl - elapsed - 5).max(0),
            "{key} {left} {ttl}"
        );
    }

    async fn java(&self, script: &str, thread: &str, lease: &str) -> Option<i64> {
        let last = if script == JAVA_READ { lease } else { CHANNEL };
        let eval = ["EVAL", script, "1", "rw", thread, STEM, last];
        self.server.query(&eval).await
    }
}

fn key(hold: &str, count: u64) -> String {
    format!("{STEM}{hold}:rwlock_timeout:{count}")
}

#[tokio::test]
async fn a_writer_that_reads_and_goes_leaves_a_reader() {
    let bench = Bench::new().await;
    let mut heard = bench.server.listen(CHANNEL).await;
    let writes = format!("{A}:write");
    for count in [1, 2] {
        assert_eq!(bench.write(A, count, 30_000).await.0, "Held");
    }
    bench
        .has(&[("mode", "write"), (&writes, "2")], 30_000)
        .await;
    let (busy, left) = bench.read(B, 10_000, None).await;
    assert_eq!((busy.as_str(), left > 10_000), ("Busy", true));
    assert_eq!(bench.read(A, 10_000, Some(A)).await.0, "Held");
    let both = [("mode", "write"), (&writes, "2"), (A, "1")];
    bench.has(&both, 30_000).await;
    assert_eq!(bench.server.query::<u64>(&["GET", &key(A, 1)]).await, 1);
    bench.lasts(&key(A, 1), 10_000).await;
    assert_eq!(bench.release(A, 1, true).await, "StillHeld");
    assert_eq!(bench.release(A, 0, true).await, FREED);
    bench.has(&[("mode", "read"), (A, "1")], 10_000).await;
    assert_eq!(heard.next().await, "1");
    assert_eq!(bench.write(A, 1, 30_000).await.0, "Busy");
    assert_eq!(bench.release(A, 0, false).await, FREED);
    assert_eq!(heard.next().await, "0");
    assert_eq!(bench.server.keys().await, Vec::<String>::new());
    // Nobody is told of what was not there.
    assert_eq!(bench.release(A, 0, false).await, "Gone");
    assert_eq!(bench.release(A, 0, true).await, "Gone");
    bench.write(A, 1, 30_000).await;
    bench.release(A, 0, true).await;
    assert_eq!(heard.next().await, "1");
}

#[tokio::test]
async fn every_step_may_be_sent_twice() {
    let bench = Bench::new().await;
    bench.read(B, 30_000, None).await;
    for _ in 0..2 {
        assert_eq!(bench.read(A, 9_000, None).await.0, "Held");
        bench
            .has(&[("mode", "read"), (A, "1"), (B, "1")], 30_000)
            .await;
    }
    assert_eq!(bench.release(A, 0, false).await, FREED);
    assert_eq!(bench.release(A, 0, false).await, "Gone");
    bench.has(&[("mode", "read"), (B, "1")], 30_000).await;
    bench.release(B, 0, false).await;
    let writes = format!("{A}:write");
    for _ in 0..2 {
        assert_eq!(bench.write(A, 1, 30_000).await.0, "Held");
        bench
            .has(&[("mode", "write"), (&writes, "1")], 30_000)
            .await;
    }
    assert_eq!(bench.read(B, 30_000, Some(A)).await.0, "Held");
    assert_eq!(bench.release(A, 0, true).await, FREED);
    assert_eq!(bench.release(A, 0, true).await, "Gone");
    bench.has(&[("mode", "read"), (B, "1")], 30_000).await;
}

#[tokio::test]
async fn the_lock_lasts_as_long_as_who_stays() {
    let bench = Bench::new().await;
    bench.read(A, 10_000, None).await;
    bench.read(B, 30_000, None).await;
    bench
        .has(&[("mode", "read"), (A, "1"), (B, "1")], 30_000)
        .await;
    assert_eq!(bench.release(B, 0, false).await, FREED);
    bench.has(&[("mode", "read"), (A, "1")], 10_000).await;
    // Whoever has no key is dead, and the last one alive takes the lock along.
    bench.read(B, 30_000, None).await;
    bench.server.query::<u64>(&["DEL", &key(A, 1)]).await;
    assert_eq!(bench.release(B, 0, false).await, FREED);
    assert_eq!(bench.server.keys().await, Vec::<String>::new());
}

#[tokio::test]
async fn a_java_reader_that_goes_spares_our_readers() {
    let bench = Bench::new().await;
    let owner = bench.client.owner();
    let ttl = Duration::from_secs(3);
    let lock = bench.client.rw_lock("rw").owner(&owner).ttl(ttl);
    let guards = [lock.read().await.unwrap(), lock.read().await.unwrap()];
    for _ in 0..3 {
        assert_eq!(bench.java(JAVA_READ, JAVA, "9000").await, None);
        bench.lasts("rw", 9_000).await;
        sleep(ttl / 3).await;
        assert_eq!(bench.java(JAVA_READ_UNLOCK, JAVA, "").await, Some(0));
        bench.lasts("rw", 3_000).await;
        let hold = guards[0].hold_id().as_str();
        bench.lasts(&key(hold, 1), 3_000).await;
        bench.lasts(&key(hold, 2), 3_000).await;
    }
    for guard in guards {
        assert!(guard.is_held());
        guard.release().await.unwrap();
    }
    assert_eq!(bench.server.keys().await, Vec::<String>::new());
}

#[tokio::test]
async fn our_reader_that_goes_spares_a_java_reader() {
    let bench = Bench::new().await;
    // Its first lease is over, its second is not.
    let begun = Instant::now();
    for _ in 0..2 {
        bench.java(JAVA_READ, JAVA, "2000").await;
    }
    assert!(bench.server.query::<bool>(&["DEL", &key(JAVA, 1)]).await);
    let lock = bench.client.rw_lock("rw");
    lock.read().await.unwrap().release().await.unwrap();
    bench.has(&[("mode", "read"), (JAVA, "2")], 2_000).await;
    // A writer hears of a Java thread that goes, and gets in at the end of one that does not.
    let (writer, waiting) = (bench.other().await, bench.other().await);
    writer
        .rw_lock("rw")
        .write()
        .await
        .unwrap()
        .release()
        .await
        .unwrap();
    assert!(begun.elapsed() >= Duration::from_secs(2));
    bench.java(JAVA_READ, JAVA, "30000").await;
    let lock = waiting.rw_lock("rw");
    let next = tokio::spawn(async move { lock.write().await.unwrap() });
    waiters_parked(&waiting).await;
    assert_eq!(bench.java(JAVA_READ_UNLOCK, JAVA, "").await, Some(1));
    next.await.unwrap().release().await.unwrap();
    assert_eq!(testing::stats(&waiting).woken_by_timer, 0);
}

#[tokio::test]
async fn a_reader_whose_keys_are_gone_is_lost() {
    let bench = Bench::new().await;
    let lock = bench.client.rw_lock("rw").ttl(Duration::from_secs(3));
    let guard = lock.read().await.unwrap();
    let other = bench.other().await;
    let stays = other.rw_lock("rw").read().await.unwrap();
    let hold = guard.hold_id().as_str();
    bench.server.query::<u64>(&["DEL", &key(hold, 1)]).await;
    guard.lost().await;
    assert!(matches!(guard.release().await, Err(Error::Lost(_))));
    assert!(stays.is_held());
    stays.release().await.unwrap();
}

#[tokio::test]
async fn a_reader_that_may_have_been_the_longest_looks_at_the_others_and_no_other_does() {
    let bench = Bench::new().await;
    bench.read(A, 90_000, None).await;
    let looks = async || bench.server.calls("hgetall").await;
    let short = bench.client.rw_lock("rw").read().await.unwrap();
    bench.read(B, 60_000, None).await;
    let before = looks().await;
    short.release().await.unwrap();
    assert_eq!(looks().await, before);
    bench.release(A, 0, false).await;
    assert!(looks().await > before);
}

#[tokio::test]
async fn breaking_refuses_what_is_no_read_write_lock() {
    let bench = Bench::new().await;
    let server = &bench.server;
    for put in [
        &["SET", "rw", "text"][..],
        &["HSET", "rw", "field", "1"],
        &["HSET", "rw", A, "1"],
        &["HSET", "rw", "mode", "dark", A, "1"],
        &["HSET", "rw", "mode", "read", "size", "1"],
        &["HSET", "rw", "mode", "read", A, "x"],
        &["RPUSH", "rw", A],
    ] {
        server.query::<redis::Value>(put).await;
        let broken = bench.client.rw_lock("rw").force_unlock().await;
        assert!(matches!(broken, Err(Error::Protocol(_))), "{put:?}");
        assert_eq!(server.query::<u64>(&["DEL", "rw"]).await, 1, "{put:?}");
    }
    // All that a lock has goes with it.
    bench.write(A, 1, 30_000).await;
    bench.read(B, 30_000, Some(A)).await;
    assert!(bench.client.rw_lock("rw").force_unlock().await.unwrap());
    assert_eq!(server.keys().await, Vec::<String>::new());
}

#[tokio::test]
async fn after_a_server_forgot_both_sides_are_lost_and_work_again() {
    let bench = Bench::new().await;
    let lock = bench.client.rw_lock("rw").ttl(TTL);
    for _ in 0..2 {
        let reader = lock.read().await.unwrap();
        bench.server.query::<()>(&["FLUSHALL"]).await;
        assert!(matches!(reader.release().await, Err(Error::Lost(_))));
        let writer = lock.write().await.unwrap();
        bench.server.query::<()>(&["FLUSHALL"]).await;
        assert!(matches!(writer.release().await, Err(Error::Lost(_))));
    }
    // The next ones are renewed as the first ever.
    let reader = lock.read().await.unwrap();
    sleep(PAST_TTL).await;
    assert!(reader.is_held());
    reader.release().await.unwrap();
    assert_eq!(bench.server.keys().await, Vec::<String>::new());
}

#[tokio::test]
async fn a_look_raises_a_ttl_that_others_cut_and_leaves_a_lock_without_one() {
    let bench = Bench::new().await;
    let renew = async |ttl| {
        let hold = (String::from("rw"), A.parse().unwrap(), ttl);
        assert_eq!(bench.call(RwCall::Renew(vec![hold])).await.0, "[true]");
    };
    let look = || renew(None);
    bench.read(A, 90_000, None).await;
    renew(Some(Duration::from_secs(30))).await;
    bench.lasts(&key(A, 1), 90_000).await;
    let cut = ["PEXPIRE", "rw", "30000"];
    assert_eq!(bench.server.query::<u64>(&cut).await, 1);
    look().await;
    bench.lasts("rw", 90_000).await;
    assert_eq!(bench.server.query::<u64>(&["PERSIST", "rw"]).await, 1);
    look().await;
    assert_eq!(bench.server.query::<i64>(&["PTTL", "rw"]).await, -1);
}

/// It renewed its own read hold as if nobody else read, and then died.
#[tokio::test(start_paused = true)]
async fn a_java_reader_that_dies_takes_no_longer_lease_along() {
    let memory = Memory::new();
    let client = || Client::builder().memory(&memory);
    let (one, two, long) = (client(), client(), Duration::from_secs(600));
    let lock = one.rw_lock("rw");
    for reader in [lock.clone().ttl(long), lock.fixed_lease(long)] {
        let guard = reader.read().await.unwrap();
        testing::write(&one, &["PEXPIRE", "rw", "30000"]).unwrap();
        sleep(long / 2).await;
        assert!(two.rw_lock("rw").try_write().await.unwrap().is_none());
        guard.release().await.unwrap();
    }
}

#[tokio::test]
async fn who_shows_a_write_hold_that_is_not_there_is_kept_out() {
    let bench = Bench::new().await;
    bench.write(A, 1, 30_000).await;
    assert_eq!(bench.read(B, 30_000, Some(B)).await.0, "Busy");
    bench
        .has(&[("mode", "write"), (&format!("{A}:write"), "1")], 30_000)
        .await;
}

#[tokio::test]
async fn a_reader_that_is_over_is_told_so_and_leaves_nothing() {
    let bench = Bench::new().await;
    let third = "71b96ce8-2746-4f0c-9d6e-0d0000000000:3";
    bench.read(B, 30_000, None).await;
    bench.read(A, 60_000, None).await;
    bench.read_again(A, 60_000).await;
    for count in [1, 2] {
        bench.server.query::<u64>(&["DEL", &key(A, count)]).await;
    }
    assert_eq!(bench.release(A, 1, false).await, "Gone");
    assert_eq!(bench.release(A, 0, false).await, "Gone");
    bench.has(&[("mode", "read"), (B, "1")], 60_000).await;
    // The next one that goes strikes off who did not say a word.
    bench.read(third, 10_000, None).await;
    bench.server.query::<u64>(&["DEL", &key(third, 1)]).await;
    bench.read(A, 90_000, None).await;
    bench.read_again(A, 90_000).await;
    assert_eq!(bench.release(A, 0, false).await, FREED);
    bench.has(&[("mode", "read"), (B, "1")], 30_000).await;
    assert_eq!(bench.server.keys().await, ["rw", &key(B, 1)]);
}

#[tokio::test]
async fn a_reader_that_is_refused_half_way_leaves_no_key() {
    let bench = Bench::new().await;
    for right in ["hset", "pexpire"] {
        let without = ["ACL", "SETUSER", "default", &format!("-{right}")];
        bench.server.query::<()>(&without).await;
        let refused = bench.client.rw_lock("rw").try_read().await;
        assert!(matches!(refused, Err(Error::Refused(_))), "{refused:?}");
        assert_eq!(bench.server.keys().await, Vec::<String>::new(), "{right}");
    }
}

#[tokio::test]
async fn a_reader_that_never_had_a_lease_key_is_not_removed() {
    let bench = Bench::new().await;
    bench.read(A, 90_000, None).await;
    bench.server.query::<u64>(&["HSET", "rw", JAVA, "1"]).await;
    bench.read(B, 10_000, None).await;
    for reader in [A, B] {
        assert_eq!(bench.release(reader, 0, false).await, FREED);
    }
    bench.has(&[("mode", "read"), (JAVA, "1")], 90_000).await;
    let lock = bench.client.rw_lock("rw").fixed_lease(TTL);
    assert!(lock.is_read_locked().await.unwrap());
    let adopted = lock.adopt_read(JAVA.parse().unwrap()).await;
    assert!(matches!(adopted, Err(Error::Lost(_))), "{adopted:?}");
}

/// Otherwise each new reader would extend the lock, and no writer would ever acquire it.
#[tokio::test]
async fn a_crashed_java_reader_is_removed_once_its_lease_key_has_expired() {
    let bench = Bench::new().await;
    for java_is_first in [true, false] {
        if !java_is_first {
            bench.read(A, 90_000, None).await;
        }
        bench.java(JAVA_READ, JAVA, "30000").await;
        if java_is_first {
            bench.read(A, 90_000, None).await;
        } else {
            let check = (String::from("rw"), A.parse().unwrap(), None);
            bench.call(RwCall::Renew(vec![check])).await;
        }
        assert!(bench.server.query::<bool>(&["DEL", &key(JAVA, 1)]).await);
        assert_eq!(bench.release(A, 0, false).await, FREED);
        assert_eq!(bench.server.keys().await, Vec::<String>::new());
    }
}

#[tokio::test]
async fn one_release_removes_several_pages_of_crashed_readers() {
    let bench = Bench::new().await;
    bench.read(A, 90_000, None).await;
    let crash = "for i = 1, 600 do redis.call('hset', KEYS[1], ARGV[1] .. i, 1) end";
    bench
        .server
        .query::<()>(&["EVAL", crash, "1", "rw", B])
        .await;
    assert_eq!(bench.release(A, 0, false).await, FREED);
    assert_eq!(bench.server.keys().await, Vec::<String>::new());
}

#[tokio::test]
async fn a_reader_that_renews_only_the_lock_is_not_removed() {
    let bench = Bench::new().await;
    bench.java(JAVA_READ, JAVA, "30000").await;
    bench.server.query::<u64>(&["PEXPIRE", "rw", "60000"]).await;
    bench.read(A, 90_000, None).await;
    assert!(bench.server.query::<bool>(&["DEL", &key(JAVA, 1)]).await);
    assert_eq!(bench.release(A, 0, false).await, FREED);
    bench.has(&[("mode", "read"), (JAVA, "1")], 90_000).await;
}
