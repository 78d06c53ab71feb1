//! Readers and writers of two libraries.

use std::time::Duration;

use leasehold_test::{Thing, eventually};
use tokio::time::Instant;

use crate::fixture::{LONG, SHORT, Scene, TICK, TTL, facts};

facts! { Redisson, read_write: {
    readers_share_and_a_writer_waits_for_both
    a_writer_keeps_readers_and_writers_out
    a_writer_that_goes_lets_all_readers_in
    entries_are_counted_alike
    the_longest_reader_decides
    a_killed_reader_blocks_for_its_ttl_at_most
    a_killed_writer_blocks_for_its_ttl_at_most
    who_reads_while_writing_goes_on_reading
    a_renewal_cuts_no_longer_lease
    a_lock_that_is_broken_is_free_for_all
} }

fn sides() -> (Thing, Thing) {
    (Thing::new("read", "it"), Thing::new("write", "it"))
}

/// The time is that from the last reader's release to the writer's `lock` that returns.
pub(crate) async fn readers_share_and_a_writer_waits_for_both(scene: &Scene) -> Option<Duration> {
    let (read, write) = sides();
    let Scene { holder, other, .. } = scene;
    holder.lock(&read.lease(LONG)).await;
    other.lock(&read.lease(LONG)).await;
    assert!(!other.other(1).try_lock(&write).await, "two read");
    assert!(!holder.other(1).try_lock(&write).await, "two read");
    let waiting = scene.waits(&other.other(1), &write).await;
    other.unlock(&read).await;
    assert!(!holder.other(1).try_lock(&write).await, "one reads");
    let released = holder.attempt("unlock", &read).await.expect("it reads");
    let waited = Duration::from_nanos(waiting.held().await.ended - released.began);
    Some(waited)
}

async fn a_writer_keeps_readers_and_writers_out(scene: &Scene) -> Option<Duration> {
    let (read, write) = sides();
    let Scene { holder, other, .. } = scene;
    holder.lock(&write).await;
    assert!(!other.try_lock(&read).await, "somebody writes");
    assert!(!other.try_lock(&write).await, "somebody writes");
    assert_eq!(other.does("locked", &write).await, true);
    assert_eq!(other.does("locked", &read).await, false);
    holder.unlock(&write).await;
    assert!(other.try_lock(&read).await, "nobody writes");
    assert_eq!(holder.does("locked", &read).await, true);
    None
}

pub(crate) async fn a_writer_that_goes_lets_all_readers_in(scene: &Scene) -> Option<Duration> {
    let (read, write) = sides();
    let Scene { holder, other, .. } = scene;
    holder.lock(&write.lease(LONG)).await;
    let mut readers = vec![];
    for actor in 1..=3 {
        readers.push(scene.waits(&other.other(actor), &read).await);
        readers.push(scene.waits(&holder.other(actor), &read).await);
    }
    let released = holder.attempt("unlock", &write).await.expect("it writes");
    let mut longest = 0;
    for reader in readers {
        longest = longest.max(reader.held().await.ended);
    }
    let waited = Duration::from_nanos(longest - released.began);
    Some(waited)
}

async fn entries_are_counted_alike(scene: &Scene) -> Option<Duration> {
    let (read, write) = sides();
    for (side, field) in [(&read, ""), (&write, ":write")] {
        scene.holder.lock(side).await;
        scene.holder.lock(side).await;
        assert_eq!(scene.holder.does("holds", side).await, 2, "{side:?}");
        let fields: Vec<String> = scene.server().query(&["HGETALL", "it"]).await;
        let count = fields.chunks(2).find(|field| field[0] != "mode");
        let count = count.expect("somebody holds");
        assert!(count[0].ends_with(field) && count[1] == "2", "{fields:?}");
        scene.holder.unlock(side).await;
        assert!(!scene.other.try_lock(&write).await, "one is left");
        scene.holder.unlock(side).await;
        assert!(scene.other.try_lock(&write).await, "none is left");
        scene.other.unlock(&write).await;
    }
    None
}

async fn the_longest_reader_decides(scene: &Scene) -> Option<Duration> {
    let (read, write) = sides();
    let begun = Instant::now();
    scene.holder.lock(&read.lease(SHORT)).await;
    scene.other.lock(&read.lease(SHORT / 2)).await;
    scene.assert_expires_within_ttl().await;
    scene.other.other(1).lock(&write).await;
    let waited = begun.elapsed();
    assert!(waited + TICK >= TTL, "{waited:?}");
    None
}

async fn a_killed_reader_blocks_for_its_ttl_at_most(scene: &Scene) -> Option<Duration> {
    killed(scene, "read").await
}

async fn a_killed_writer_blocks_for_its_ttl_at_most(scene: &Scene) -> Option<Duration> {
    killed(scene, "write").await
}

async fn killed(scene: &Scene, side: &str) -> Option<Duration> {
    let (driver, victim) = scene.alone(scene.holder.library).await;
    victim.lock(&Thing::new(side, "it")).await;
    let waiting = scene.waits(&scene.other, &sides().1).await;
    scene.assert_expires_within_ttl().await;
    let begun = Instant::now();
    driver.kill();
    waiting.held().await;
    Some(begun.elapsed())
}

/// Who writes may read, and may then stop to write only.
async fn who_reads_while_writing_goes_on_reading(scene: &Scene) -> Option<Duration> {
    let (read, write) = sides();
    let Scene { holder, other, .. } = scene;
    holder.lock(&write).await;
    holder.lock(&read).await;
    assert!(!other.try_lock(&read).await, "somebody writes");
    holder.unlock(&write).await;
    assert!(other.try_lock(&read).await, "both read now");
    assert!(!other.other(1).try_lock(&write).await, "both read");
    other.unlock(&read).await;
    holder.unlock(&read).await;
    assert!(other.try_lock(&write).await, "nobody reads");
    None
}

async fn a_renewal_cuts_no_longer_lease(scene: &Scene) -> Option<Duration> {
    let (read, write) = sides();
    // The holder's lease is renewed every second, and the other's is long.
    scene.holder.lock(&read).await;
    scene.other.lock(&read.lease(LONG)).await;
    let renewals = async || scene.server().calls("evalsha").await;
    let before = renewals().await;
    eventually("it was renewed", async || renewals().await >= before + 2).await;
    scene.holder.unlock(&read).await;
    let left: u64 = scene.server().query(&["PTTL", "it"]).await;
    assert!(left > LONG / 2, "{left}");
    assert!(!scene.holder.try_lock(&write).await, "somebody reads");
    scene.other.unlock(&read).await;
    assert!(scene.holder.try_lock(&write).await, "nobody reads");
    None
}

pub(crate) async fn a_lock_that_is_broken_is_free_for_all(scene: &Scene) -> Option<Duration> {
    let (read, write) = sides();
    let Scene { holder, other, .. } = scene;
    for side in [&read, &write] {
        holder.lock(&side.lease(LONG)).await;
        let waiting = scene.waits(&other.other(1), &write).await;
        assert_eq!(other.does("force_unlock", side).await, true);
        waiting.held().await;
        assert!(holder.attempt("unlock", side).await.is_err(), "{side:?}");
        other.other(1).unlock(&write).await;
    }
    None
}
