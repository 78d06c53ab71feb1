//! Arguments of `value`.

use std::ffi::OsString;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::values::{cleaned_text, duration};

#[derive(Debug, Args)]
pub(crate) struct Value {
    /// Lock name
    pub(crate) name: String,

    /// Operation to perform
    #[arg(value_enum, default_value_t = ValueAction::Get)]
    pub(crate) action: ValueAction,

    /// New value; put -- before one that starts with a dash
    #[arg(allow_negative_numbers = true)]
    pub(crate) value: Option<OsString>,

    /// Hold ID; defaults to that of the enclosing `run`
    #[arg(long, value_name = "ID", value_parser = cleaned_text())]
    pub(crate) hold: Option<String>,

    /// Read the new value from stdin, up to 1 MiB
    ///
    /// Use this for a secret, because arguments are visible in ps(1).
    #[arg(long, conflicts_with = "value")]
    pub(crate) stdin: bool,

    /// Make the new value expire after TIME
    #[arg(long, value_name = "TIME", value_parser = duration)]
    pub(crate) value_ttl: Option<Duration>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum ValueAction {
    /// Print the value; exit with 1 if there is none
    Get,
    /// Store VALUE; exit with 76 unless the hold has the lock exclusively
    Set,
    /// Remove the value, under the same condition
    Delete,
}
