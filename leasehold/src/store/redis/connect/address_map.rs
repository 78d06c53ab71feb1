//! Maps the addresses that sentinels and cluster nodes advertise to reachable ones, for servers
//! behind NAT or in containers.

use std::sync::Arc;

use crate::error::{Error, Result};
use crate::store::redis::address::Address;

/// Pairs of an advertised address and its replacement.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressMap(Arc<[(HostPattern, HostPattern)]>);

/// A host with an optional port. Without one, a source matches every port, and a destination keeps
/// the advertised port.
#[derive(Clone, Debug, PartialEq, Eq)]
struct HostPattern {
    host: String,
    port: Option<u16>,
}

impl AddressMap {
    /// Parses `(advertised, reachable)` pairs, each written as `host` or `host:port`.
    pub(crate) fn parse(pairs: &[(String, String)]) -> Result<Self> {
        let parse_pair = |(from, to): &(String, String)| {
            Ok((HostPattern::parse(from)?, HostPattern::parse(to)?))
        };
        let mappings: Result<Vec<_>> = pairs.iter().map(parse_pair).collect();
        let mappings = mappings?;
        for (from, to) in &mappings {
            let is_same = |other: &HostPattern| {
                other.port == from.port && other.host.eq_ignore_ascii_case(&from.host)
            };
            if mappings
                .iter()
                .any(|other| is_same(&other.0) && other.1 != *to)
            {
                return Err(Error::invalid(
                    &["map_addresses"],
                    format!(
                        "an address of {:?} is mapped to two destinations; remove one of them",
                        from.host
                    ),
                ));
            }
        }
        Ok(Self(mappings.into()))
    }

    /// Returns the address to dial for `advertised`. A mapping with a port takes precedence.
    pub(crate) fn resolve(&self, advertised: &Address) -> Address {
        let find_mapping = |port: Option<u16>| {
            let is_match = |from: &HostPattern| {
                from.port == port && from.host.eq_ignore_ascii_case(&advertised.host)
            };
            self.0.iter().find(|(from, _)| is_match(from))
        };
        let found = find_mapping(Some(advertised.port)).or_else(|| find_mapping(None));
        found.map_or_else(
            || advertised.clone(),
            |(_, to)| Address {
                host: to.host.clone(),
                port: to.port.unwrap_or(advertised.port),
            },
        )
    }
}

impl HostPattern {
    fn parse(text: &str) -> Result<Self> {
        let text = text.trim();
        // Do not echo other text, which may contain a password. `%` introduces an IPv6 zone.
        let is_address_char = |c: char| c.is_ascii_alphanumeric() || "-._:[]%".contains(c);
        if !text.chars().all(is_address_char) {
            return Err(Error::invalid(
                &["map_addresses"],
                "`map_addresses` expects host or host:port, not a URL or other text",
            ));
        }
        // Several colons without brackets mean an IPv6 address without a port.
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, Some(port)),
            _ => (text, None),
        };
        let host = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'))
            .unwrap_or(host);
        let port = port.map(str::parse).transpose();
        match port {
            Ok(port) if !host.is_empty() && port != Some(0) && !host.contains(['[', ']']) => {
                let host = host.to_owned();
                Ok(Self { host, port })
            }
            _ => Err(Error::invalid(
                &["map_addresses"],
                format!("`map_addresses` expects host or host:port, got {text:?}"),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn map(pairs: &[(&str, &str)]) -> Result<AddressMap> {
        let to_owned = |(from, to): &(&str, &str)| ((*from).to_owned(), (*to).to_owned());
        AddressMap::parse(&pairs.iter().map(to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn a_port_mapping_takes_precedence_over_a_host_mapping() {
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
            let found = map.resolve(&Address { host, port });
            assert_eq!((found.host.as_str(), found.port), to, "{from}:{port}");
        }
    }

    #[test]
    fn contradictory_mappings_are_rejected() {
        assert!(map(&[("a:1", "b"), ("A:1", "c")]).is_err());
        assert!(map(&[("a:1", "b"), ("a:1", "b"), ("a:2", "c")]).is_ok());
    }

    #[test]
    fn invalid_addresses_are_rejected() {
        for bad in [
            "",
            ":7",
            "host:",
            "host:x",
            "host:0",
            "host:70000",
            "redis://host:7",
            "host,password=secret",
            "host -a secret",
            "[::1",
        ] {
            assert!(map(&[(bad, "host")]).is_err(), "{bad:?}");
            assert!(map(&[("host", bad)]).is_err(), "{bad:?}");
        }
    }
}
