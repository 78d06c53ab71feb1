//! Compatibility with the releases. See `docs/compatibility.md`.

mod auto_traits;
mod custody_keys;
mod durable_copy;
mod era_marker;
mod escaped_names;
mod finding_codes;
mod fixture;
mod holder_records;
mod local_records;
mod local_store;
mod manual_value;
mod new_records;
mod optional_fields;
mod recovery_file;
mod roster;
mod serialized;
mod spawning;
mod urls;
mod values_and_runs;
