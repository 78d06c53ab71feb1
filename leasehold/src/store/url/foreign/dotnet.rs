//! The configuration strings of StackExchange.Redis, which Azure shows for its caches:
//! `host:6380,password=secret,ssl=True,abortConnect=False`.

use crate::error::Result;
use crate::store::url::host::{SENTINEL_PORT, SERVER_PORT, TLS_PORT, host};
use crate::store::url::render::{self, escape, suggest};
use crate::store::url::syntax;
use crate::store::url::types::{StoreUrl, Target};

/// The options that are also URL parameters.
const TRANSLATED: [&str; 7] = [
    "defaultDatabase",
    "password",
    "protocol",
    "serviceName",
    "ssl",
    "sslHost",
    "user",
];

/// The options that select neither servers nor a database.
const IGNORED: [&str; 24] = [
    "abortConnect",
    "allowAdmin",
    "asyncTimeout",
    "channelPrefix",
    "checkCertificateRevocation",
    "configChannel",
    "configCheckSeconds",
    "connectRetry",
    "connectTimeout",
    "heartbeatInterval",
    "highIntegrity",
    "highPriorityThreads",
    "keepAlive",
    "name",
    "preserveAsyncOrder",
    "proxy",
    "resolveDns",
    "responseTimeout",
    "setlib",
    "sslProtocols",
    "syncTimeout",
    "tiebreaker",
    "version",
    "writeBuffer",
];

#[derive(Default)]
struct Configuration<'a> {
    endpoints: Vec<&'a str>,
    options: Vec<(&'static str, &'a str)>,
    ignored: Vec<&'static str>,
}

/// Accepts a string that has one endpoint with a port and an `ssl` option. Otherwise the .NET
/// client infers the topology or the use of TLS, so the error shows the most likely URL.
pub(super) fn parse(text: &str) -> Option<Result<StoreUrl>> {
    let (scheme, list) = match text.split_once("://") {
        Some((scheme @ ("redis" | "rediss"), list)) => (Some(scheme), list),
        _ => (None, text),
    };
    let configuration = Configuration::parse(list)?;
    let endpoints = &configuration.endpoints;
    let ssl = configuration.get("ssl");
    let is_azure = |endpoint: &&str| {
        let domains = [".cache.windows.net", ".redis.azure.net", ".cache.azure.net"];
        domains.iter().any(|domain| endpoint.contains(domain))
    };
    let tls = match ssl {
        Some(value) => value.eq_ignore_ascii_case("true"),
        None => scheme == Some("rediss") || endpoints.iter().any(is_azure),
    };
    let mut url = syntax::parse(&configuration.to_url(tls)?).ok()?;
    let has_port = |endpoint: &&str| !endpoint.ends_with(']') && endpoint.contains(':');
    let is_single = matches!(&url.target, Target::Hosts(hosts) if hosts.len() == 1);
    if scheme.is_none() && is_single && ssl.is_some() && endpoints.iter().all(has_port) {
        url.redacted = render::without_passwords(&url).into();
        let warn = |name| format!("ignoring connection string option {name:?}: it has no effect");
        url.warnings.extend(configuration.ignored.iter().map(warn));
        return Some(Ok(url));
    }
    let note = match url.target {
        Target::Hosts(_) if !is_single => Some("for a cluster, add -cluster to the scheme"),
        _ if !tls && ssl.is_none() => Some("begin with rediss if the server uses TLS"),
        _ => None,
    };
    let problem = "it is in the format of StackExchange.Redis";
    Some(Err(suggest(problem, &url, note)))
}

impl<'a> Configuration<'a> {
    fn parse(list: &'a str) -> Option<Self> {
        let mut parsed = Self::default();
        for item in list.split(',').map(str::trim).filter(|i| !i.is_empty()) {
            let Some((name, value)) = item.split_once('=') else {
                // An item without `=` is normally a host. After the option `password`, it can also be
                // the end of a password that contains a comma, and the suggested URL would print it.
                if parsed.options.iter().any(|(name, _)| *name == "password") {
                    return None;
                }
                parsed.endpoints.push(item);
                continue;
            };
            let is_named = |known: &&str| known.eq_ignore_ascii_case(name.trim());
            match TRANSLATED.into_iter().find(is_named) {
                Some(name) => parsed.options.push((name, value.trim())),
                None => parsed.ignored.push(IGNORED.into_iter().find(is_named)?),
            }
        }
        let has_options = !parsed.options.is_empty() || !parsed.ignored.is_empty();
        (has_options && !parsed.endpoints.is_empty()).then_some(parsed)
    }

    fn get(&self, name: &str) -> Option<&'a str> {
        let is_set = |option: &&(&str, &str)| option.0 == name && !option.1.is_empty();
        self.options.iter().find(is_set).map(|option| option.1)
    }

    fn to_url(&self, tls: bool) -> Option<String> {
        let (suffix, port) = match (self.get("serviceName"), tls) {
            (Some(_), _) => ("-sentinel", SENTINEL_PORT),
            (None, true) => ("", TLS_PORT),
            (None, false) => ("", SERVER_PORT),
        };
        let with_port = |endpoint: &&str| {
            let parsed = host(endpoint, port).ok()?;
            Some(render::list(&[parsed]))
        };
        let hosts: Option<Vec<_>> = self.endpoints.iter().map(with_port).collect();
        let pair = |(name, value): &(&str, &str)| format!("{name}={}", escape(value));
        let query: Vec<_> = self.options.iter().map(pair).collect();
        let (tls, query) = (if tls { "s" } else { "" }, query.join("&"));
        Some(format!("redis{tls}{suffix}://{}?{query}", hosts?.join(",")))
    }
}
