//! Errands to one server. Those that come at the same moment go in one piece.
//!
//! Most of what a call costs here is not its packing, but that a task is woken, a timer is set and
//! the socket is written to. All of that is done once for all who ask together.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use redis::{Cmd, Pipeline, Value};
use tokio::sync::mpsc;

use super::connection::Connection;
use super::pubsub::Kind;
use super::{error, script};
use crate::model::Timestamp;
use crate::op::Operation;
use crate::store::InFlight;
use crate::store::errand::Errand;

/// How many go in one piece at most.
const MOST: usize = 256;

/// An errand with what it takes along.
pub(super) struct Parcel {
    /// How long the errand waits.
    deadline: Timestamp,
    /// How long the server has for its answer.
    limit: Duration,
    load: Box<dyn Load>,
}

/// The part of a parcel that knows its types.
trait Load: Send {
    /// What to send, if it still is to leave. Made here, where it is dropped again.
    fn pack(&mut self, line: &Connection) -> Option<Packed>;
    fn answered(self: Box<Self>, line: &Connection, reply: Value, is_alone: bool);
}

struct Packed {
    call: Cmd,
    /// Nothing else of its flight was out.
    is_alone: bool,
}

/// An errand with its operation.
pub(super) struct Typed<O, E> {
    pub(super) op: O,
    pub(super) in_flight: Arc<InFlight>,
    pub(super) errand: E,
}

impl<O: Operation, E: Errand<O::Reply>> Load for Typed<O, E> {
    fn pack(&mut self, line: &Connection) -> Option<Packed> {
        let (in_flight, line) = (&self.in_flight, line.number);
        let earlier = in_flight.unanswered();
        // What is out over another connection may be run after this.
        if earlier.is_some_and(|other| other != line) {
            return None;
        }
        let call = script::call(&self.op, Kind::Global).ok()?;
        // Before the question, so that who is not asked any more sees what is out.
        in_flight.sent(line);
        if !self.errand.leaves() {
            in_flight.answered(line);
            return None;
        }
        let is_alone = earlier.is_none();
        Some(Packed { call, is_alone })
    }

    /// Passes on what is certain. All else is asked again in the ordinary way, which knows what
    /// each refusal means.
    fn answered(self: Box<Self>, line: &Connection, reply: Value, is_alone: bool) {
        let is_settled = match reply {
            Value::ServerError(refused) => error::classify(&refused, "").no_effect,
            reply => match script::raw(reply).and_then(O::parse) {
                // Only a master may deny a hold, and this one is not asked whether it still is one.
                Ok(reply) if self.op.reports_loss(&reply) => true,
                Ok(reply) => return self.errand.answered(reply),
                Err(_) => false,
            },
        };
        if is_settled && is_alone {
            self.in_flight.answered(line.number);
        }
    }
}

impl Parcel {
    pub(super) fn new<O: Operation, E: Errand<O::Reply>>(
        deadline: Timestamp,
        limit: Duration,
        load: Typed<O, E>,
    ) -> Self {
        let load = Box::new(load);
        Self {
            deadline,
            limit,
            load,
        }
    }
}

/// Takes errands to a server for as long as the connection lasts. What it has when it is dropped
/// stays unheard.
pub(super) async fn run(line: Arc<Connection>, mut parcels: mpsc::UnboundedReceiver<Parcel>) {
    let (mut out, mut next) = (FuturesUnordered::new(), vec![]);
    loop {
        tokio::select! {
            biased;
            Some(()) = out.next() => {}
            count = parcels.recv_many(&mut next, MOST) => {
                if count == 0 {
                    return;
                }
                // Others are about to come as well.
                tokio::task::yield_now().await;
                while next.len() < MOST && let Ok(parcel) = parcels.try_recv() {
                    next.push(parcel);
                }
                out.push(deliver(&line, std::mem::take(&mut next)));
            }
        }
    }
}

async fn deliver(line: &Connection, parcels: Vec<Parcel>) {
    let times = parcels.iter().map(|parcel| (parcel.deadline, parcel.limit));
    let Some((deadline, limit)) = times.max() else {
        return;
    };
    let mut calls = Pipeline::with_capacity(parcels.len());
    let mut loads = Vec::with_capacity(parcels.len());
    for Parcel { mut load, .. } in parcels {
        if let Some(Packed { call, is_alone }) = load.pack(line) {
            calls.add_command(call);
            loads.push((load, is_alone));
        }
    }
    if !loads.is_empty()
        && let Ok(replies) = line.send_pipeline(&calls, deadline, limit).await
        && replies.len() == loads.len()
    {
        for ((load, is_alone), reply) in loads.into_iter().zip(replies) {
            load.answered(line, reply, is_alone);
        }
    }
}
