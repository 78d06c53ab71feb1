//! The operations that a handle executes as a whole call, without an algorithm around them.

use futures_util::future::BoxFuture;

use super::state::Engine;
use crate::error::Result;
use crate::op::{Operation, count, counter, election, job, job_record, permit};

/// [`Engine::execute`] for one operation.
///
/// The compiler generates a generic function in the crate that calls it, and for a public
/// `async fn` that is the user's. The implementations of this trait are not generic.
pub(crate) trait SingleRequest: Operation {
    fn execute(self, engine: &Engine) -> BoxFuture<'_, Result<Self::Reply>>;
}

macro_rules! single_requests {
    ($($operation:ty,)*) => {$(
        impl SingleRequest for $operation {
            fn execute(self, engine: &Engine) -> BoxFuture<'_, Result<Self::Reply>> {
                engine.execute(self)
            }
        }
    )*};
}

single_requests! {
    count::Read,
    counter::Add,
    counter::AddFloat,
    counter::Replace,
    election::Read,
    job::Read,
    job_record::Inspect,
    job_record::Reset,
    permit::Add,
    permit::Delete,
    permit::Inspect,
    permit::SetAll,
    permit::SetNew,
}
