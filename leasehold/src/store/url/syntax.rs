//! Splits a URL into scheme, credentials, hosts and path.
//!
//! The `url` crate cannot do this, because it rejects a list of hosts with ports.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;
use std::str::FromStr;

use super::component::{
    absolute, credentials, database, invalid, reject_embedded_password, unescaped_delimiter,
};
use super::query;
use super::types::{Host, Options, StoreUrl, Target};
use crate::error::{Error, Result};
use crate::platform;

const SERVER_PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Topology {
    Socket,
    Hosts,
    Sentinels,
    Cluster,
}

impl FromStr for StoreUrl {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        parse(text)
    }
}

fn parse(text: &str) -> Result<StoreUrl> {
    let (scheme, rest) = text.split_once(':').unwrap_or_default();
    if scheme == "local" {
        return local(rest);
    }
    if scheme == "memory" {
        return memory(rest);
    }
    // As the URL standard requires, ignore tabs, line breaks and trailing spaces.
    let rest = rest.trim_end_matches(|c| c <= ' ');
    let rest = rest.replace(['\t', '\r', '\n'], "");
    let (rest, fragment) = rest.split_at(rest.find('#').unwrap_or(rest.len()));
    let (base, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (topology, tls) = parse_scheme(scheme)?;
    if !["", "#insecure"].contains(&fragment) {
        return Err(unescaped_delimiter());
    }
    let parameters = query::split(query, topology == Topology::Socket)?;
    let mut parsed = server(scheme, topology, base)?;
    parsed.options.tls = tls;
    query::apply(&parameters, &mut parsed)?;
    // An explicit default matters only for finding contradictions.
    parsed.options.database.take_if(|number| *number == 0);
    parsed.options.tls.take_if(|enabled| !*enabled);
    if !fragment.is_empty() {
        let reason = query::verification_policy(&parsed.options);
        let warning = format!("ignoring #insecure in the URL: {reason}");
        parsed.warnings.push(warning);
    }
    Ok(parsed)
}

/// Returns the topology, and whether TLS is used if the scheme decides that.
fn parse_scheme(scheme: &str) -> Result<(Topology, Option<bool>)> {
    let (base, topology) = match scheme.split_once('-') {
        Some((base, "sentinel")) => (base, Topology::Sentinels),
        Some((base, "cluster")) => (base, Topology::Cluster),
        _ => (scheme, Topology::Hosts),
    };
    match base {
        "redis" | "valkey" => Ok((topology, None)),
        "rediss" | "valkeys" => Ok((topology, Some(true))),
        _ if scheme == "unix" => Ok((Topology::Socket, Some(false))),
        _ => Err(invalid(format!(
            "it must begin with redis://, rediss://, redis-sentinel://, redis-cluster://, \
             valkey://, valkeys://, unix:// or local:{}",
            scheme_hint(scheme)
        ))),
    }
}

/// Explains an unknown scheme that looks correct at first sight.
fn scheme_hint(scheme: &str) -> &'static str {
    if scheme.starts_with(char::is_whitespace) {
        " (remove the leading whitespace)"
    } else if scheme.starts_with(['"', '\'']) {
        " (remove the quotation marks)"
    } else if scheme.starts_with(char::is_uppercase) {
        " (in lower case)"
    } else {
        ""
    }
}

/// Parses the text after `local:`, which is a literal path.
fn local(rest: &str) -> Result<StoreUrl> {
    let path = rest.strip_prefix("//").unwrap_or(rest);
    let directory = (!path.is_empty()).then(|| absolute(path)).transpose()?;
    let mut redacted = OsString::from("local:");
    match &directory {
        Some(directory) if !path.starts_with('/') => redacted.push(directory),
        _ => redacted.push(rest),
    }
    let warning = "a local: URL has no parameters: the text after ? is part of the directory name";
    Ok(StoreUrl {
        target: Target::Local(directory),
        options: Options::default(),
        redacted,
        warnings: Vec::from_iter(path.contains('?').then(|| warning.to_owned())),
    })
}

/// Parses the text after `memory:`, which is the name of the store.
fn memory(rest: &str) -> Result<StoreUrl> {
    let name = rest.strip_prefix("//").unwrap_or(rest);
    let is_name_char = |c: char| c.is_ascii_alphanumeric() || "-_.:/".contains(c);
    if !name.chars().all(is_name_char) {
        return Err(invalid(
            "a memory: URL has no credentials or parameters, and its name may contain only ASCII \
             letters, digits and - _ . : /",
        ));
    }
    Ok(StoreUrl {
        target: Target::Memory(name.to_owned()),
        options: Options::default(),
        redacted: format!("memory:{rest}").into(),
        warnings: Vec::new(),
    })
}

/// Parses the text between the scheme and the query.
fn server(scheme: &str, topology: Topology, base: &str) -> Result<StoreUrl> {
    let is_socket = topology == Topology::Socket;
    let (authority, path) = match base.strip_prefix("//") {
        Some(rest) => rest.split_at(rest.find('/').unwrap_or(rest.len())),
        None if is_socket && base.starts_with('/') => ("", base),
        None => return Err(invalid(format!("it must begin with {scheme}://"))),
    };
    if !is_socket && has_second_scheme(base) {
        return Err(invalid(
            "it contains a second scheme; list a master and its replicas as redis://host1,host2, \
             or use a RedLock with one URL for each independent server",
        ));
    }
    if !is_socket && path.contains('@') {
        return Err(unescaped_delimiter());
    }
    let (userinfo, list) = authority.rsplit_once('@').unwrap_or(("", authority));
    // `host:6379,password=a@b` looks like a user and a password too.
    let (before, after) = userinfo.split_once(':').unwrap_or((userinfo, ""));
    let has_port = !before.is_empty() && after.starts_with(|c: char| c.is_ascii_digit());
    for part in [if has_port { userinfo } else { before }, list, path] {
        reject_embedded_password(part)?;
    }
    let (target, number) = match topology {
        Topology::Socket => (Target::Socket(socket(list, path)?), ""),
        Topology::Hosts => (Target::Hosts(hosts(list, SERVER_PORT)?), path),
        Topology::Cluster => (Target::Cluster(hosts(list, SERVER_PORT)?), path),
        Topology::Sentinels => sentinels(list, path)?,
    };
    let number = Some(number.trim_matches('/')).filter(|number| !number.is_empty());
    let user = userinfo.split(':').next().unwrap_or_default();
    let at = if user.is_empty() { "" } else { "@" };
    Ok(StoreUrl {
        target,
        options: Options {
            database: number.map(database).transpose()?,
            credentials: credentials(userinfo)?,
            ..Options::default()
        },
        redacted: format!("{scheme}://{user}{at}{list}{path}").into(),
        warnings: Vec::new(),
    })
}

fn has_second_scheme(base: &str) -> bool {
    let mut later = base
        .split(',')
        .skip(1)
        .filter_map(|piece| piece.split_once("://"));
    later.any(|(scheme, _)| parse_scheme(scheme).is_ok())
}

/// Returns the target and the rest of the path.
fn sentinels<'a>(list: &str, path: &'a str) -> Result<(Target, &'a str)> {
    let path = path.strip_prefix('/').unwrap_or_default();
    let (service, rest) = path.split_once('/').unwrap_or((path, ""));
    if service.is_empty() {
        return Err(invalid(
            "the name of the monitored master is missing; write \
             redis-sentinel://[user:password@]host[:port],host[:port]/SERVICE[/database]",
        ));
    }
    let hosts = hosts(list, SENTINEL_PORT)?;
    Ok((Target::Sentinels(hosts, service.to_owned()), rest))
}

fn socket(host: &str, path: &str) -> Result<PathBuf> {
    if !platform::HAS_UNIX_SOCKETS {
        return Err(invalid(
            "Unix sockets are not supported on Windows; use redis://HOST:PORT",
        ));
    }
    url::Url::parse(&format!("unix://{host}{path}"))
        .ok()
        .and_then(|parsed| parsed.to_file_path().ok())
        .ok_or_else(|| invalid("a socket needs an absolute path, as in unix:///run/redis.sock"))
}

fn hosts(list: &str, default_port: u16) -> Result<Vec<Host>> {
    let parse = |(text, position): (&str, usize)| {
        host(text, default_port).map_err(|reason| invalid(format!("host {position} {reason}")))
    };
    list.split(',').zip(1..).map(parse).collect()
}

fn host(text: &str, default_port: u16) -> Result<Host, &'static str> {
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
