//! Splits a server URL into scheme, credentials, hosts, path and fragment.
//!
//! The `url` crate cannot do this, because it rejects a list of hosts with ports.

use std::path::PathBuf;

use super::component::{
    credentials, database, invalid, is_service_name, reject_embedded_password, unescaped_delimiter,
};
use super::host::{SENTINEL_PORT, SERVER_PORT, hosts};
use super::query::{self, Parameter, Servers};
use super::render;
use super::scheme::{Scheme, Topology};
use super::types::{Options, StoreUrl, Target};
use crate::error::{Error, Result};
use crate::platform;

const INSECURE: &str = "#insecure";

pub(super) fn parse(text: &str) -> Result<StoreUrl> {
    let (name, rest) = text.split_once(':').unwrap_or_default();
    let scheme = Scheme::parse(name).ok_or_else(|| unknown_scheme(text))?;
    // As the URL standard requires, ignore tabs and line breaks.
    let rest = rest.replace(['\t', '\r', '\n'], "");
    let (rest, fragment) = rest.split_at(rest.find('#').unwrap_or(rest.len()));
    let (base, query) = rest.split_once('?').unwrap_or((rest, ""));
    let is_socket = scheme.topology == Topology::Socket;
    let parameters = query::split(query, is_socket)?;
    let mut servers = query::servers(&parameters, scheme.topology == Topology::Sentinels)?;
    if !["", INSECURE].contains(&fragment) {
        servers.service = Some(service_in_fragment(
            fragment,
            scheme,
            &parameters,
            &servers,
        )?);
    }
    let name = name.to_ascii_lowercase();
    let parts = Parts::split(&name, base, is_socket, !servers.nodes.is_empty())?;
    // A client finds out by itself whether its one host is a cluster node.
    if scheme.topology == Topology::Hosts && servers.nodes.is_empty() && servers.service.is_none() {
        servers
            .is_cluster
            .take_if(|is_cluster| !*is_cluster || !parts.hosts.contains(','));
    }
    let topology = topology(scheme, &parts, &servers)?;
    // In `unix://:ab@/cd@/path`, the apparent path begins with the rest of the password.
    let has_second_path = parts.path.contains("@/") || query.contains("@/");
    if is_socket && parts.userinfo.contains(':') && has_second_path {
        return Err(unescaped_delimiter());
    }
    let mut parsed = parts.to_url(&name, topology, &servers)?;
    let options = &mut parsed.options;
    options.tls = scheme.tls;
    options.insecure = (fragment == INSECURE).then_some(true);
    let is_implied = topology != scheme.topology;
    if is_implied && topology == Topology::Sentinels && query::has_server_password(&parameters) {
        // go-redis puts the sentinels' credentials before the `@`, and the servers' in the query.
        options.sentinel_credentials = std::mem::take(&mut options.credentials);
    }
    query::apply(&parameters, &mut parsed)?;
    // An explicit default matters only for finding contradictions.
    parsed.options.database.take_if(|number| *number == 0);
    parsed.options.tls.take_if(|enabled| !*enabled);
    if scheme.is_alias || servers != Servers::default() {
        return check_dialect(parsed, parts.userinfo, is_implied);
    }
    parsed.redacted.push(fragment);
    Ok(parsed)
}

fn unknown_scheme(text: &str) -> Error {
    let hint = if text.starts_with(['"', '\'']) {
        " (remove the quotation marks)"
    } else {
        ""
    };
    invalid(format!(
        "it must begin with redis://, rediss://, redis-sentinel://, redis-cluster://, \
         valkey://, valkeys://, unix:// or local:{hint}"
    ))
}

/// Returns the master's name in Lettuce's `redis-sentinel://host#name`.
fn service_in_fragment(
    fragment: &str,
    scheme: Scheme,
    parameters: &[Parameter],
    servers: &Servers,
) -> Result<String> {
    let name = fragment.strip_prefix('#').unwrap_or_default();
    // After a password parameter, the fragment may be the rest of the password.
    if scheme.topology != Topology::Sentinels
        || !is_service_name(name)
        || query::has_secret(parameters)
    {
        return Err(unescaped_delimiter());
    }
    if servers.service.as_ref().is_some_and(|other| other != name) {
        return Err(two_services());
    }
    Ok(name.to_owned())
}

/// Returns the topology that the scheme and the parameters describe together.
fn topology(scheme: Scheme, parts: &Parts<'_>, servers: &Servers) -> Result<Topology> {
    // Clients that add hosts with parameters use them as shards, not as replicas.
    let has_shards = servers.nodes.len() > usize::from(parts.hosts.is_empty());
    let topology = match scheme.topology {
        Topology::Hosts if servers.service.is_some() => Topology::Sentinels,
        Topology::Hosts if has_shards || servers.is_cluster == Some(true) => Topology::Cluster,
        other => other,
    };
    let is_cluster = topology == Topology::Cluster;
    if (servers.service.is_some() && topology != Topology::Sentinels)
        || servers
            .is_cluster
            .is_some_and(|stated| stated != is_cluster)
        || (!servers.nodes.is_empty() && topology == Topology::Socket)
    {
        return Err(invalid(
            "a parameter that selects sentinels, a cluster or more hosts contradicts the scheme \
             or another parameter; keep only one of them",
        ));
    }
    Ok(topology)
}

/// Accepts a URL in another client's syntax, unless clients disagree about its meaning.
fn check_dialect(mut parsed: StoreUrl, userinfo: &str, is_implied: bool) -> Result<StoreUrl> {
    let login = &mut parsed.options.credentials;
    // Lettuce and Symfony read `text@host` as a password, and most others as a user name.
    let is_ambiguous = !userinfo.is_empty() && !userinfo.contains(':') && login.password.is_none();
    if is_ambiguous {
        login.read_lone_user_as_password();
    }
    if is_implied {
        let (problem, note) = match parsed.target {
            Target::Sentinels(..) => (
                "a parameter names a master, but the scheme is not redis-sentinel:",
                (parsed.options.sentinel_credentials.is_empty() && parsed.has_password())
                    .then_some("if only the sentinels have one, use sentinel_password="),
            ),
            _ => (
                "the parameters describe a cluster, but the scheme is not redis-cluster:",
                Some("for a master and its replicas, remove -cluster"),
            ),
        };
        return Err(render::suggest(problem, &parsed, note));
    }
    if is_ambiguous {
        let problem = "the text before the @ may be a password or a user name";
        let note = "for a user name, write USER:@";
        return Err(render::suggest(problem, &parsed, Some(note)));
    }
    parsed.redacted = render::without_passwords(&parsed).into();
    Ok(parsed)
}

/// The text between the scheme and the query.
struct Parts<'a> {
    userinfo: &'a str,
    hosts: &'a str,
    path: &'a str,
}

impl<'a> Parts<'a> {
    fn split(scheme: &str, base: &'a str, is_socket: bool, has_nodes: bool) -> Result<Self> {
        let (authority, path) = match base.strip_prefix("//") {
            Some(rest) => rest.split_at(rest.find('/').unwrap_or(rest.len())),
            None if is_socket && base.starts_with('/') => ("", base),
            // Symfony omits the slashes if all hosts are in the query.
            None if has_nodes && (base.is_empty() || base.ends_with('@')) => (base, ""),
            None => return Err(invalid(format!("it must begin with {scheme}://"))),
        };
        if !is_socket && path.contains('@') {
            return Err(unescaped_delimiter());
        }
        let (userinfo, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        // `host:6379,password=a@b` looks like a user and a password too.
        let (before, after) = userinfo.split_once(':').unwrap_or((userinfo, ""));
        let has_port = !before.is_empty() && after.starts_with(|c: char| c.is_ascii_digit());
        for part in [if has_port { userinfo } else { before }, hosts, path] {
            reject_embedded_password(part)?;
        }
        Ok(Self {
            userinfo,
            hosts,
            path,
        })
    }

    fn to_url(&self, scheme: &str, topology: Topology, servers: &Servers) -> Result<StoreUrl> {
        let (userinfo, list, path) = (self.userinfo, self.hosts, self.path);
        let listed = Some(list).filter(|list| !list.is_empty());
        let nodes = servers.nodes.iter().map(String::as_str);
        let all = Vec::from_iter(listed.into_iter().chain(nodes)).join(",");
        let (target, number) = match topology {
            Topology::Socket => (Target::Socket(socket(list, path)?), ""),
            Topology::Hosts => (Target::Hosts(hosts(&all, SERVER_PORT)?), path),
            Topology::Cluster => (Target::Cluster(hosts(&all, SERVER_PORT)?), path),
            Topology::Sentinels => {
                let (service, rest) = service(path, servers.service.as_deref())?;
                (
                    Target::Sentinels(hosts(&all, SENTINEL_PORT)?, service),
                    rest,
                )
            }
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
}

/// Returns the master's name and the rest of the path. If the query or fragment has the name, the
/// path may consist of the database number alone.
fn service<'a>(path: &'a str, named: Option<&str>) -> Result<(String, &'a str)> {
    let path = path.strip_prefix('/').unwrap_or_default();
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    match named {
        Some(name) if rest.is_empty() && first.bytes().all(|byte| byte.is_ascii_digit()) => {
            Ok((name.to_owned(), first))
        }
        Some(name) if name != first => Err(two_services()),
        _ if first.is_empty() || first.ends_with(|c| c <= ' ') => Err(invalid(
            "the name of the monitored master is missing or ends in whitespace; write \
             redis-sentinel://[user:password@]host[:port],host[:port]/SERVICE[/database]",
        )),
        _ => Ok((first.to_owned(), rest)),
    }
}

fn two_services() -> Error {
    invalid("it names two different masters; keep only the name in the path")
}

/// Decodes the path of a socket. As in any URL, `..` removes the segment before it.
fn socket(host: &str, path: &str) -> Result<PathBuf> {
    let (mut segments, mut is_directory) = (vec![], false);
    for segment in path.trim_end_matches(|c| c <= ' ').split('/').skip(1) {
        let name = Vec::from_iter(percent_encoding::percent_decode_str(segment));
        is_directory = name == b"." || name == b"..";
        if name == b".." {
            segments.pop();
        } else if !is_directory {
            segments.push([b"/", &name[..]].concat());
        }
    }
    segments.extend(is_directory.then(|| b"/".to_vec()));
    let path = platform::socket_path(segments.concat()).ok_or_else(|| {
        invalid("Unix sockets are not supported on Windows; use redis://HOST:PORT")
    })?;
    if !matches!(host, "" | "localhost") || segments.is_empty() {
        return Err(invalid(
            "a socket needs an absolute path, as in unix:///run/redis.sock",
        ));
    }
    Ok(path)
}
