//! Processes that contend for a RedLock while a few of its servers, and they themselves, fail.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use leasehold::{Client, RedLock};
use leasehold_test::history::event::now;
use leasehold_test::{Random, Server, soak};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

const VOTER: &str = env!("CARGO_BIN_EXE_voter");
const TTL: Duration = Duration::from_secs(1);
const PROCESSES: usize = 8;
const SERVERS: usize = 5;
/// The largest number that are no majority.
const FEW: usize = 2;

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
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        let dead = now();
        let text = std::fs::read_to_string(&self.told).unwrap();
        let mut claims = vec![];
        for line in text.lines() {
            let mut words = line.split(' ');
            let sign = words.next();
            let mut number = || words.next().and_then(|word| word.parse().ok());
            match (sign, number(), number()) {
                (Some("+"), Some(begin), None) => claims.push((begin, dead, None)),
                (Some("-"), Some(end), token @ Some(_)) => {
                    let claim: &mut Claim = claims.last_mut().unwrap();
                    (claim.1, claim.2) = (end, token);
                }
                // One that was killed in the middle of it.
                _ => assert_eq!(Some(line), text.lines().last(), "{line}"),
            }
        }
        claims
    }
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
    let (mut faults, mut killed) = (0, 0);
    let end = Instant::now() + soak(Duration::from_secs(20));
    while Instant::now() < end {
        if let Some(one) = strike(&mut random, &mut servers, &voters).await {
            claims.extend(voters[one].take().unwrap().end());
            voters[one] = spawn(&mut random, &servers);
            killed += 1;
        }
        faults += 1;
        sleep(random.up_to(TTL)).await;
    }
    sleep(TTL * 3).await;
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
    let [one, two] = clients.map(|clients| RedLock::new(&clients, "x"));
    let guard = one.lock().await.unwrap();
    // So many may be wrong.
    servers[..FEW]
        .iter()
        .for_each(|server| server.shift_clock(31));
    assert!(two.try_lock().await.unwrap().is_none());
    servers[FEW].shift_clock(31);
    // What the call before has got is given back in the background.
    let other = two.try_lock_for(TTL).await.unwrap();
    let other = other.expect("most have forgotten it");
    assert!(guard.is_held() && other.is_held());
}
