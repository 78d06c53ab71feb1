//! The upgrade of a read hold.
//!
//! An upgrade is an ordinary write acquisition that names the caller's read hold. It leaves that
//! hold unchanged, so the watchdog can renew it at any time, and a rollback only has to release the
//! write hold.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::call::acquire;
use super::existing_hold::request_beside;
use crate::engine::release::owned_hold::OwnedHold;
use crate::engine::send::replaced::is_replaced;
use crate::engine::spec::kind::Kind;
use crate::engine::spec::request::WaitLimit;
use crate::error::{Error, Result};
use crate::model::lease::LossReason;

/// Acquires a write hold beside `reader`. Returns `None` if the lock has another holder, or if
/// another guard shares the read hold.
pub(crate) fn try_upgrade(
    reader: &Arc<OwnedHold>,
    fenced: bool,
) -> BoxFuture<'_, Result<Option<OwnedHold>>> {
    Box::pin(async move {
        let engine = &reader.engine;
        let hold = reader.hold();
        engine.shared.shutdown.check()?;
        hold.check_not_lost()?;
        // The store cannot see these guards, and their users rely on there being no writer.
        if Arc::strong_count(reader) > 1 || reader.entries() > 1 {
            return Ok(None);
        }
        let mut request = request_beside(reader, Kind::Write);
        request.settings.fenced = fenced;
        request.upgrades = Some(hold.id().clone());
        let result = acquire(engine, &request, WaitLimit::NO_WAIT)
            .await
            .map_err(Error::from);
        if let Err(error) = &result
            && (matches!(error, Error::Lost(_))
                || is_replaced(&engine.shared, &hold.spec, error).await)
        {
            hold.mark_lost(LossReason::NotInStore);
        }
        // If the read hold was lost during the call, dropping the grant releases the write hold.
        hold.check_not_lost()?;
        Ok(result?.map(|grant| grant.hold))
    })
}
