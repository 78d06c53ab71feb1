//! Keeps the library's futures within the recursion limit of the programs that await them.

/// Hides how deeply `future` is nested.
///
/// rustc descends through nested futures to compute their size, and to prove them `Send`. Both count
/// toward the recursion limit of the user's crate. The box ends the first descent, and the declared
/// bound ends the second. Unlike with `dyn Future`, the other auto traits remain.
pub(crate) fn shallow<F: Future + Send>(
    future: F,
) -> impl Future<Output = F::Output> + Send + Unpin {
    Box::pin(future)
}
