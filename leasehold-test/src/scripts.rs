//! Recognizes the library's scripts in requests.

/// The scripts that replace adjacent calls of another one.
const MERGED: [(&str, &str); 2] = [
    (
        "mutex_acquire",
        concat!(
            include_str!("../../leasehold/src/op/fragments/probe_hash.lua"),
            include_str!("../../leasehold/src/op/fragments/hold_count.lua"),
            include_str!("../../leasehold/src/op/fragments/hold.lua"),
            include_str!("../../leasehold/src/store/redis/io/merge/acquire_mutex.lua")
        ),
    ),
    (
        "plain_release",
        include_str!("../../leasehold/src/store/redis/io/merge/release_plain.lua"),
    ),
];

/// Returns the hashes of the script `name` and of its merged form.
///
/// # Panics
///
/// If there is no such script.
#[must_use]
pub fn hashes(name: &str) -> Vec<String> {
    let all = leasehold::testing::scripts().chain(MERGED);
    let hashes: Vec<_> = all
        .filter(|(known, _)| *known == name)
        .map(|(_, text)| hash(text))
        .collect();
    assert!(!hashes.is_empty(), "there is no script {name:?}");
    hashes
}

/// Returns the hash by which a server knows a script.
#[must_use]
pub fn hash(text: &str) -> String {
    redis::Script::new(text).get_hash().to_owned()
}
