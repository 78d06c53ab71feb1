//! Compatibility with the releases, commits f087ba1 and 1d36195. See `docs/compatibility.md`.

mod api;
mod fixture;
mod local_records;
mod local_store;
mod serialized;
mod urls;
