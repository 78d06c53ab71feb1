//! Compatibility with the releases. See `docs/compatibility.md`.

mod api;
mod fixture;
mod local_records;
mod local_store;
mod serialized;
mod urls;
mod values_and_runs;
