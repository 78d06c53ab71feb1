//! Recognizes the library's scripts in requests.

/// Returns the hashes of the script `name` and of its merged forms.
///
/// # Panics
///
/// If there is no such script.
#[must_use]
pub fn hashes(name: &str) -> Vec<String> {
    let all = leasehold::testing::scripts().chain(leasehold::testing::merged_scripts());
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
