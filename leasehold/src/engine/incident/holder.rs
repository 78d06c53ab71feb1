//! Finds out who holds a lock, for a warning.

use std::collections::{BTreeSet, HashMap};

use crate::engine::context::shared::Shared;
use crate::error::Result;
use crate::model::{ClientId, HoldId, Name};
use crate::op::any::Inspect;
use crate::op::record::{ReadRecord, Record};
use crate::store::RequestOptions;
use crate::store::join::join_all;
use crate::telemetry::HolderInfo;

/// Describes the oldest holder of `name`, as far as the store tells without a retry.
pub(super) async fn oldest_holder(shared: &Shared, name: &Name) -> Result<HolderInfo> {
    let deadline = shared.call_deadline();
    let options = || RequestOptions {
        fail_fast: true,
        ..RequestOptions::new(deadline)
    };
    let lock = shared.store.submit(Inspect::new(name), options()).await;
    let Some(lock) = lock.into_result()? else {
        return Ok(HolderInfo::default());
    };
    let holds = || lock.holds.iter().map(|entry| &entry.id);
    let read = async |client| {
        let record = shared.store.submit(ReadRecord::of(client), options()).await;
        (client, record.into_result().unwrap_or_default())
    };
    let clients = BTreeSet::from_iter(holds().filter_map(ClientId::of));
    let records = join_all(clients.into_iter().map(read).collect()).await;
    let records: HashMap<_, _> = records.into_iter().collect();
    let record_of = |hold: &HoldId| records.get(&ClientId::of(hold)?);
    let age_of = |hold: &HoldId| Some(record_of(hold)?.hold(hold)?.age);
    let Some(hold) = holds().max_by_key(|hold| age_of(hold)) else {
        return Ok(HolderInfo::default());
    };
    let record: Record = record_of(hold).cloned().unwrap_or_default();
    Ok(HolderInfo {
        hold: Some(hold.clone()),
        age: age_of(hold),
        host: record.host,
        pid: record.pid,
        program: record.program,
        label: record.label,
    })
}
