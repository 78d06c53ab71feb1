//! Compatibility with the released version, commit f087ba1. See `docs/compatibility.md`.

mod api;
mod local_store;
