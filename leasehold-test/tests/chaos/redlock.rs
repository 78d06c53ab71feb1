//! Processes that contend for a RedLock while a few of its servers, and they themselves, fail.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use leasehold::{Client, RedLock};
use leasehold_test::history::event::now;
use leasehold_test::{HANG, Random, Server, eventually, soak, within};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

const VOTER: &str = env!("CARGO_BIN_EXE_voter");
const TTL: Duration = Duration::from_secs(1);
const PROCESSES: usize = 8;
const SERVERS: usize = 5;
/// The largest number that are no majority.
const FEW: usize = 2;
/// The minimum number of faults in a run.
const MIN_FAULTS: usize = 16;
/// The number of holds that must follow the last fault.
const FINAL_HOLDS: usize = 100;

/// From when to when a process relied on the lock, and its token if it has told it.
type Claim = (u64, u64, Option<u64>);

struct Voter {
    child: Child,
    told: PathBuf,
}

impl Voter {
    fn spawn(dir: &Path, number: usize, seed: u64, servers: &[Server]) -> Self {
        let told = dir.join(number.to_string());
        let child = Command::new(VOTER)
            .args(["x", &TTL.as_millis().to_string(), &seed.to_string()])
            .args(servers.iter().map(Server::url))
            .stdout(File::create(&told).unwrap())
            .spawn();
        let child = child.unwrap();
        Self { child, told }
    }

    /// Ends it, and reads when it had the lock: at last until now.
    fn end(mut self) -> Vec<Claim> {
        let dead = now();
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        self.claims(dead)
    }

    /// Reads the claims so far. An unfinished claim ends at its first deadline or at `cutoff`.
    fn claims(&self, cutoff: u64) -> Vec<Claim> {
        let text = std::fs::read_to_string(&self.told).unwrap();
        let mut claims = vec![];
        for line in text.lines() {
            let mut words = line.split(' ');
            let sign = words.next();
            let mut number = || words.next().and_then(|word| word.parse().ok());
            match (sign, number(), number()) {
                (Some("+"), Some(begin), Some(deadline)) => {
                    claims.push((begin, cutoff.min(deadline), None));
                }
                (Some("-"), Some(end), token @ Some(_)) => {
                    let claim: &mut Claim = claims.last_mut().unwrap();
                    (claim.1, claim.2) = (end, token);
                }
                // One that was killed in the middle of it.
                _ => assert_eq!(Some(line), text.lines().last(), "{line}"),
            }
        }
        // A process that was paused past its deadline before it saw the guard never relied on it.
        claims.retain(|(begin, end, _)| begin < end);
        claims
    }
}

impl Drop for Voter {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Waits until the voters have acquired the lock `count` more times.
async fn wait_for_holds(voters: &[Option<Voter>], count: usize) {
    let holds = || {
        voters
            .iter()
            .flatten()
            .flat_map(|voter| voter.claims(now()))
            .count()
    };
    let target = holds() + count;
    within("acquiring the RedLock", async {
        while holds() < target {
            sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
}

/// Lets something befall a few servers, or one process.
async fn strike(
    random: &mut Random,
    servers: &mut [Server],
    voters: &[Option<Voter>],
) -> Option<usize> {
    let short = random.up_to(Duration::from_millis(700));
    let first = usize::try_from(random.between(0, SERVERS as u64)).unwrap();
    let few = [first, (first + 2) % SERVERS];
    let few = &few[..usize::try_from(random.between(1, FEW as u64 + 1)).unwrap()];
    let one = usize::try_from(random.between(0, PROCESSES as u64)).unwrap();
    match random.between(0, 4) {
        0 => {
            for &server in few {
                servers[server].kill();
            }
            sleep(short).await;
            for &server in few {
                servers[server].restart().await;
            }
        }
        1 => {
            few.iter().for_each(|&server| servers[server].pause());
            sleep(short * 3).await;
            few.iter().for_each(|&server| servers[server].resume());
        }
        2 => {
            let voter = voters[one].as_ref().unwrap();
            let id = Pid::from_child(&voter.child);
            kill_process(id, Signal::STOP).unwrap();
            sleep(short * 3).await;
            kill_process(id, Signal::CONT).unwrap();
        }
        _ => return Some(one),
    }
    None
}

#[tokio::test]
async fn no_two_rely_on_it_whatever_befalls_a_minority() {
    let mut random = Random::seeded("no_two_rely_on_it_whatever_befalls_a_minority");
    let (dir, mut servers) = (TempDir::new().unwrap(), vec![]);
    for _ in 0..SERVERS {
        // They forget everything when they restart.
        servers.push(Server::start().await);
    }
    let (mut count, mut claims) = (0, vec![]);
    let mut spawn = |random: &mut Random, servers: &[Server]| {
        count += 1;
        Some(Voter::spawn(dir.path(), count, random.number(), servers))
    };
    let mut voters: Vec<_> = (0..PROCESSES)
        .map(|_| spawn(&mut random, &servers))
        .collect();
    let (mut faults, mut killed) = (0_usize, 0);
    let end = Instant::now() + soak(Duration::ZERO);
    while faults < MIN_FAULTS || Instant::now() < end {
        // Every fourth fault hits active voters. The rest may hit them during recovery.
        if faults.is_multiple_of(4) {
            wait_for_holds(&voters, 1).await;
        }
        if let Some(one) = strike(&mut random, &mut servers, &voters).await {
            claims.extend(voters[one].take().unwrap().end());
            voters[one] = spawn(&mut random, &servers);
            killed += 1;
        }
        faults += 1;
        sleep(random.up_to(TTL)).await;
    }
    wait_for_holds(&voters, FINAL_HOLDS).await;
    claims.extend(voters.into_iter().flatten().flat_map(Voter::end));
    claims.sort_unstable();
    let overlaps: Vec<_> = claims
        .windows(2)
        .filter(|pair| pair[1].0 < pair[0].1)
        .collect();
    let tokens: Vec<_> = claims.iter().filter_map(|claim| claim.2).collect();
    let fallen = tokens.windows(2).filter(|pair| pair[1] <= pair[0]).count();
    // Not by a macro: the test runner would keep it to itself.
    let told = writeln!(
        std::io::stderr(),
        "{} holds of {PROCESSES} processes, {faults} faults, {killed} killed: {} overlaps, \
         {fallen} tokens that did not rise",
        claims.len(),
        overlaps.len(),
    );
    told.unwrap();
    assert!(overlaps.is_empty(), "{overlaps:?}");
    assert_eq!(fallen, 0);
    assert!(claims.len() > 100, "{}", claims.len());
}

#[tokio::test]
async fn two_rely_on_it_when_the_clocks_of_most_servers_jump() {
    let (mut servers, mut clients) = (vec![], [vec![], vec![]]);
    for _ in 0..SERVERS {
        let durable = ["--appendonly", "yes", "--appendfsync", "always"];
        let server = Server::start_with_clock(&durable).await;
        for clients in &mut clients {
            clients.push(Client::connect(&server.url()).await.unwrap());
        }
        servers.push(server);
    }
    let [one, two] = clients.map(|clients| {
        // No renewal is due during the test, so the first holder cannot notice its loss.
        let ttl = Duration::from_secs(600);
        let lock = RedLock::new(&clients, "x").ttl(ttl).longest_lease(ttl);
        lock.answer_timeout(HANG)
    });
    let guard = one.lock().await.unwrap();
    // `lock` returns as soon as a majority has granted it.
    for server in &servers {
        eventually("every server has the lock", async || {
            server.query(&["EXISTS", "x"]).await
        })
        .await;
    }
    // So many may be wrong.
    servers[..FEW]
        .iter()
        .for_each(|server| server.shift_clock(601));
    assert!(two.try_lock().await.unwrap().is_none());
    servers[FEW].shift_clock(601);
    // What the call before has got is given back in the background.
    let other = two.try_lock_for(HANG).await.unwrap();
    let other = other.expect("most have forgotten it");
    assert!(guard.is_held() && other.is_held());
}
