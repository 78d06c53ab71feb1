//! Servers that clients reach elsewhere than where sentinels and clusters say that they are: behind
//! a translation of addresses, or in containers.

use std::sync::Arc;

use super::dial::Address;
use crate::error::{Error, Result};

/// For each server, or for all of a host, where it is reached instead. Pure values.
#[derive(Clone, Debug, Default)]
pub(super) struct AddressMap(Arc<[(Place, Place)]>);

/// A host; without a port all of its ports, or the same one.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Place {
    host: String,
    port: Option<u16>,
}

impl AddressMap {
    /// Reads pairs of `host` or `host:port`: what is announced, and what is right.
    pub(super) fn parse(pairs: &[(String, String)]) -> Result<Self> {
        let read = |(from, to): &(String, String)| Ok((Place::parse(from)?, Place::parse(to)?));
        let all: Result<Vec<_>> = pairs.iter().map(read).collect();
        let all = all?;
        for (from, to) in &all {
            let is_same = |other: &Place| {
                other.port == from.port && other.host.eq_ignore_ascii_case(&from.host)
            };
            if all.iter().any(|other| is_same(&other.0) && other.1 != *to) {
                return Err(Error::config(format!(
                    "an address of {:?} is mapped to two destinations; remove one of them",
                    from.host
                )));
            }
        }
        Ok(Self(all.into()))
    }

    /// Where the server is reached that is said to be there.
    pub(super) fn of(&self, said: &Address) -> Address {
        let fits = |port: Option<u16>| {
            let is_it =
                |from: &Place| from.port == port && from.host.eq_ignore_ascii_case(&said.host);
            self.0.iter().find(|(from, _)| is_it(from))
        };
        let found = fits(Some(said.port)).or_else(|| fits(None));
        found.map_or_else(
            || said.clone(),
            |(_, to)| Address {
                host: to.host.clone(),
                port: to.port.unwrap_or(said.port),
            },
        )
    }
}

impl Place {
    fn parse(text: &str) -> Result<Self> {
        // More than one colon, and no brackets: an address of IPv6 without a port.
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, Some(port)),
            _ => (text, None),
        };
        let host = host
            .strip_prefix('[')
            .map_or(host, |host| host.trim_end_matches(']'));
        let port = port.map(str::parse).transpose();
        match port {
            Ok(port) if !host.is_empty() && port != Some(0) && !host.contains(['/', '@', '=']) => {
                let host = host.to_owned();
                Ok(Self { host, port })
            }
            // As in a URL, a password may stand in it.
            _ if text.contains(['/', '@', '=']) => Err(Error::config(
                "`map_addresses` expects host or host:port, not a URL",
            )),
            _ => Err(Error::config(format!(
                "`map_addresses` expects host or host:port, got {text:?}"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> Result<AddressMap> {
        let own = |(from, to): &(&str, &str)| ((*from).to_owned(), (*to).to_owned());
        AddressMap::parse(&pairs.iter().map(own).collect::<Vec<_>>())
    }

    #[test]
    fn a_server_has_its_own_detour_or_that_of_its_host_or_none() {
        let map = map(&[
            ("10.0.0.1", "gate"),
            ("10.0.0.1:7", "127.0.0.1:17"),
            ("db.example:7", "[::1]:27"),
            ("fe80::1", "::1"),
            ("[fe80::2]:7", "six"),
        ]);
        let map = map.unwrap();
        for (from, port, to) in [
            ("10.0.0.1", 7, ("127.0.0.1", 17)),
            ("10.0.0.1", 8, ("gate", 8)),
            ("DB.example", 7, ("::1", 27)),
            ("db.example", 8, ("db.example", 8)),
            ("fe80::1", 8, ("::1", 8)),
            ("fe80::2", 7, ("six", 7)),
        ] {
            let host = from.to_owned();
            let found = map.of(&Address { host, port });
            assert_eq!((found.host.as_str(), found.port), to, "{from}:{port}");
        }
    }

    #[test]
    fn contradictory_mappings_are_refused() {
        assert!(map(&[("a:1", "b"), ("A:1", "c")]).is_err());
        assert!(map(&[("a:1", "b"), ("a:1", "b"), ("a:2", "c")]).is_ok());
    }

    #[test]
    fn what_is_no_address_is_refused() {
        for bad in [
            "",
            ":7",
            "host:",
            "host:x",
            "host:0",
            "host:70000",
            "redis://host:7",
            "host,password=secret",
        ] {
            assert!(map(&[(bad, "host")]).is_err(), "{bad:?}");
            assert!(map(&[("host", bad)]).is_err(), "{bad:?}");
        }
    }
}
