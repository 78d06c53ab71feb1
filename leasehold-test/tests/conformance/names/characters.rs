//! A name can contain any character.

use leasehold::OptionalExtension;
use leasehold_test::{Backend, Kind};

pub(super) async fn a_nul_byte_does_not_hide_a_reader_from_an_upgrade(kind: Kind) {
    let backend = Backend::start(kind).await;
    let (one, two) = backend.clients().await;
    let first = one.rw_lock("tenant\0a").read().await.unwrap();
    let second = two.rw_lock("tenant\0a").read().await.unwrap();
    assert!(first.try_upgrade().await.optional().unwrap().is_none());
    second.release().await.unwrap();
    assert!(first.try_upgrade().await.optional().unwrap().is_some());
}
