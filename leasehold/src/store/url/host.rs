//! Parses host names, IP addresses and ports.

use std::net::{IpAddr, Ipv6Addr};

use super::component::invalid;
use super::types::Host;
use crate::error::Result;

pub(super) const SERVER_PORT: u16 = 6379;
pub(super) const SENTINEL_PORT: u16 = 26379;
/// The port on which several providers and clients use TLS.
pub(super) const TLS_PORT: u16 = 6380;
/// Bounds the connections that one URL can cause. Redis recommends at most 1000 cluster nodes.
const MAX_HOSTS: usize = 1000;

/// Parses a comma-separated list.
pub(super) fn hosts(list: &str, default_port: u16) -> Result<Vec<Host>> {
    if list.split(',').nth(MAX_HOSTS).is_some() {
        return Err(invalid(format!("it lists more than {MAX_HOSTS} hosts")));
    }
    let parse = |(text, position): (&str, usize)| {
        host(text, default_port).map_err(|reason| invalid(format!("host {position} {reason}")))
    };
    list.split(',').zip(1..).map(parse).collect()
}

/// Parses `host[:port]`. The error completes a sentence about the host.
pub(super) fn host(text: &str, default_port: u16) -> Result<Host, &'static str> {
    let (name, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
        Some((name, "")) => (name, Ok(SERVER_PORT)),
        Some((name, port)) => (name, port.parse()),
        None => (text, Ok(default_port)),
    };
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    let name = match name.strip_prefix('[').and_then(|ip| ip.strip_suffix(']')) {
        Some(ip) => ip
            .parse::<Ipv6Addr>()
            .map_err(|_| "is not a valid IPv6 address")?
            .to_string(),
        None if name.is_empty() => return Err("is empty"),
        None if name.chars().all(is_name_char) => name.to_ascii_lowercase(),
        None if name.contains('=') => return Err("contains =; put parameters after a ?"),
        None => return Err("is not a host name, an IPv4 address or an IPv6 address in brackets"),
    };
    if name.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
        return Err("is a wildcard address; use the address of the server");
    }
    let port = port.map_err(|_| "has an invalid port; use a number up to 65535")?;
    Ok(Host { name, port })
}
