//! One direction of a connection. Like TCP, it neither loses nor reorders anything.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use leasehold_sim::sim::socket::ConnectionId;
use leasehold_sim::sim::time::peek;
use tokio::sync::oneshot;

use super::link::{Condition, Effect};

/// The one-way delay without any fault.
pub(crate) const LATENCY: Duration = Duration::from_micros(100);
/// The most that a connection with a limited rate sends at once.
const SEGMENT: usize = 1460;

pub(super) enum Packet {
    /// Asks for a connection, or accepts it.
    Open,
    Data(Bytes),
    Close,
    /// Stalls the connection when it arrives, and reports that.
    Stall(oneshot::Sender<ConnectionId>),
}

#[derive(Default)]
pub(super) struct Pipe {
    unsent: VecDeque<Packet>,
    /// When the previous segment has been sent.
    free_at: Duration,
    /// The sent packets, with their times of arrival.
    in_transit: VecDeque<(Duration, Packet)>,
    /// The number of bytes that have not arrived yet.
    pub(super) backlog: usize,
}

impl Pipe {
    pub(super) fn push(&mut self, packet: Packet) {
        if let Packet::Data(bytes) = &packet {
            self.backlog += bytes.len();
        }
        self.unsent.push_back(packet);
    }

    /// Discards the data that is not sent yet.
    pub(super) fn reset(&mut self) {
        self.unsent.retain(|packet| match packet {
            Packet::Data(bytes) => {
                self.backlog -= bytes.len();
                false
            }
            Packet::Open | Packet::Close | Packet::Stall(_) => true,
        });
    }

    /// Sends as much as `conditions` allow in this `direction`.
    pub(super) fn send(&mut self, conditions: &mut [&mut Condition], direction: usize) {
        let is_limited = conditions
            .iter()
            .any(|condition| matches!(condition.effect, Effect::Rate(_) | Effect::SharedRate(_)));
        while self.free_at <= peek()
            && let Some(mut packet) = self.unsent.pop_front()
        {
            let mut length = 0;
            if is_limited && let Packet::Data(bytes) = &mut packet {
                if bytes.len() > SEGMENT {
                    self.unsent
                        .push_front(Packet::Data(bytes.split_off(SEGMENT)));
                }
                length = bytes.len() as u64;
            }
            let time_at = |rate| Duration::from_secs(length) / rate;
            let mut delay = LATENCY;
            self.free_at = peek();
            for condition in &mut *conditions {
                match condition.effect {
                    Effect::Delay(round_trip) => delay += round_trip / 2,
                    Effect::Rate(rate) => self.free_at = self.free_at.max(peek() + time_at(rate)),
                    Effect::SharedRate(rate) => {
                        let shared = &mut condition.free_at[direction];
                        *shared = peek().max(*shared) + time_at(rate);
                        self.free_at = self.free_at.max(*shared);
                    }
                    Effect::Silence => unreachable!("a silent connection sends nothing"),
                }
            }
            self.in_transit.push_back((self.free_at + delay, packet));
        }
    }

    /// Takes the next packet if it has arrived.
    pub(super) fn receive(&mut self) -> Option<Packet> {
        if self.in_transit.front()?.0 > peek() {
            return None;
        }
        let (_, packet) = self.in_transit.pop_front()?;
        if let Packet::Data(bytes) = &packet {
            self.backlog -= bytes.len();
        }
        Some(packet)
    }

    /// Returns when a packet can next be sent or received.
    pub(super) fn next_event(&self) -> Option<Duration> {
        let arrival = self.in_transit.front().map(|(arrival, _)| *arrival);
        let departure = self.unsent.front().map(|_| self.free_at);
        arrival.into_iter().chain(departure).min()
    }
}
