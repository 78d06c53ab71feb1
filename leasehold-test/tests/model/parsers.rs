//! Runs the fuzz targets on seeded mutations of their seed inputs: no parser may panic or hang.

use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::sync::mpsc::{RecvTimeoutError, channel};

use leasehold::fuzz::{TARGETS, Target};
use leasehold_test::{HANG, Random};

/// Delimiters, and numbers at the limits of their types.
const TOKENS: &str = "@ : / ? # & = , ; % | [ ] { } ' \" - \n \t \0 é :// %FF 0 -1 16383 16384 \
                      65535 65536 4294967295 9223372036854775807 -9223372036854775808 \
                      18446744073709551615";

/// Returns the seed inputs of each target.
fn seeds() -> BTreeMap<String, Vec<Vec<u8>>> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../leasehold-fuzz/seeds");
    let read = |entry: std::io::Result<std::fs::DirEntry>| {
        let path = entry.unwrap().path();
        let text = std::fs::read_to_string(&path).unwrap();
        let inputs = text
            .lines()
            .map(|line| line.replace("\\n", "\n").into_bytes());
        let name = path.file_stem().unwrap().display().to_string();
        (name, inputs.collect())
    };
    std::fs::read_dir(folder).unwrap().map(read).collect()
}

fn index(random: &mut Random, max: usize) -> usize {
    random.between(0, max as u64 + 1).try_into().unwrap()
}

/// Replaces a short range or a number with a token, a random byte or a part of another seed.
fn mutate(input: &mut Vec<u8>, seeds: &[Vec<u8>], random: &mut Random) {
    let tokens: Vec<_> = TOKENS.split(' ').chain([" ", ""]).collect();
    let start = index(random, input.len());
    let digits = input[start..].iter().take_while(|b| b.is_ascii_digit());
    let length = match digits.count() {
        0 => index(random, 3).min(input.len() - start),
        count => count,
    };
    let replacement = match index(random, 5) {
        0 => random.number().to_le_bytes()[..1].to_vec(),
        1 => {
            let other = random.one_of(seeds);
            let from = index(random, other.len());
            other[from..from + index(random, other.len() - from)].to_vec()
        }
        _ => random.one_of(&tokens).as_bytes().to_vec(),
    };
    input.splice(start..start + length, replacement);
}

/// Runs `target` on another thread, so that this one can report the input that hangs.
fn run(name: &str, target: Target, seeds: Vec<Vec<u8>>, mut random: Random) {
    let (sender, started) = channel();
    let worker = std::thread::spawn(move || {
        for round in 0..leasehold_test::iterations(2_000, 20_000) {
            let mut input = seeds[round % seeds.len()].clone();
            if round >= seeds.len() {
                (0..=index(&mut random, 3)).for_each(|_| mutate(&mut input, &seeds, &mut random));
            }
            sender.send(input.escape_ascii().to_string()).unwrap();
            catch_unwind(|| target(&input)).ok()?;
        }
        Some(())
    });
    let mut input = String::new();
    loop {
        match started.recv_timeout(HANG) {
            Ok(next) => input = next,
            Err(RecvTimeoutError::Timeout) => panic!("{name} hangs on: {input}"),
            Err(RecvTimeoutError::Disconnected) => break,
        }
    }
    assert!(worker.join().unwrap().is_some(), "{name} fails on: {input}");
}

#[test]
fn no_parser_panics_or_hangs_on_mutated_input() {
    let (mut seeds, random) = (seeds(), Random::seeded("parser inputs"));
    for (name, target) in TARGETS {
        let inputs = seeds.remove(*name).expect("a target has no seeds");
        run(name, *target, inputs, random.clone());
    }
    assert!(seeds.is_empty(), "no target for {:?}", seeds.keys());
}
