//! `leasehold ls`.

use leasehold::Client;
use serde_json::Value;

use crate::error::CommandError;
use crate::exit::Exit;
use crate::{output, view};

pub(super) async fn ls(client: &Client, pattern: &str, json: bool) -> Result<Exit, CommandError> {
    let found = client.list(pattern).await?;
    if json {
        let rows: Vec<Value> = found.iter().map(view::json).collect();
        output::print_line(&Value::from(rows).to_string())?;
    } else {
        for status in &found {
            output::print_line(&view::text(status))?;
        }
    }
    Ok(Exit::Success)
}
