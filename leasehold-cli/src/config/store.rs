//! Where the locks are, and where that is written.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use leasehold::{Error, StoreUrl};

use crate::cli::{Global, Sources, may_contain_password};
use crate::error::Wrong;
use crate::output;

/// Longer than any URL; a file may have no end.
const LONGEST: u64 = 65_536;
/// The permission to read for users other than the owner and the group.
const OTHERS: u32 = 0o004;
const DIRECTORY: &str = "LEASEHOLD_DIR";
const URL: &str = "LEASEHOLD_URL";
const URL_FILE: &str = "LEASEHOLD_URL_FILE";

/// Where the locks are, and how to get there.
#[derive(Debug)]
pub(crate) struct Place {
    /// None if nobody said: this machine. Several of servers that know nothing of each other.
    pub(crate) urls: Vec<String>,
    /// The same URLs, parsed.
    pub(crate) parsed: Vec<StoreUrl>,
    /// The absolute form of `LEASEHOLD_DIR`.
    directory: Option<PathBuf>,
    /// Where the URLs were read, if others can read it there, too.
    file: Option<PathBuf>,
    pub(crate) prefix: String,
    pub(crate) cacert: Option<PathBuf>,
    /// A certificate and its key.
    pub(crate) identity: Option<(PathBuf, PathBuf)>,
    /// Where servers say that they are, and where they are reached.
    pub(crate) addresses: Vec<(String, String)>,
    /// How releases are announced in a cluster, if that was said.
    pub(crate) sharded: Option<bool>,
    /// How many replicas must have a lock, if that was said.
    pub(crate) replicas: Option<u32>,
    /// The longest lease that anybody takes from several servers, if that was said.
    pub(crate) longest_lease: Option<Duration>,
    pub(crate) sources: Sources,
}

impl Place {
    /// What was said, on the command line or else by a `variable` of the environment.
    ///
    /// Of the two variables the file wins: a `run` that had one gives both to CMD, and the URL
    /// without its password.
    pub(crate) fn new(
        global: Global,
        variable: impl Fn(&str) -> Option<OsString>,
    ) -> Result<Self, Wrong> {
        let named = || variable(URL_FILE).map(PathBuf::from);
        let file_option = if global.url_file.is_some() {
            "--url-file"
        } else {
            URL_FILE
        };
        let (said, file, source) = match (global.url, global.url_file.or_else(named)) {
            (urls, None) if urls.is_empty() => {
                let urls = variable(URL).map(OsString::into_string).transpose();
                let urls = urls.map_err(|_| format!("{URL} is not valid UTF-8"))?;
                (
                    urls.as_deref().map(lines).unwrap_or_default(),
                    None,
                    URL.to_owned(),
                )
            }
            (urls, Some(file)) if urls.is_empty() => {
                let source = format!("{file_option} {file:?}");
                (read(&file, file_option)?, lasting(&file), source)
            }
            (urls, _) => (urls, None, "--url".to_owned()),
        };
        // A variable that a template left empty must not turn into "this machine only".
        if said.iter().any(String::is_empty) {
            return Err(format!("{source}: the URL is empty"));
        }
        let parsed = parse(&said).map_err(|error| format!("{source}: {error}"))?;
        let distributed = !parsed.is_empty() && !parsed.iter().any(StoreUrl::is_local);
        // CMD would resolve a relative `local:` path in the file against its own directory.
        let is_relative = |(url, text): (&StoreUrl, &String)| {
            url.is_local() && url.without_passwords() != text.as_str()
        };
        let file = file.filter(|_| !parsed.iter().zip(&said).any(is_relative));
        let mut sources = global.sources;
        if !said.is_empty() {
            sources.insert("url", source.clone());
        }
        let is_default_directory = |url: &StoreUrl| url.without_passwords() == "local:";
        if variable(DIRECTORY).is_some() && parsed.iter().all(is_default_directory) {
            sources.insert("dir", DIRECTORY.to_owned());
        }
        match said.as_slice() {
            [_, _, ..] if !distributed => Err(format!(
                "{source}: a local: URL cannot be combined with other URLs"
            )),
            _ if global.require_distributed && !distributed => Err(
                "--require-distributed requires a server URL (--url, --url-file, LEASEHOLD_URL \
                 or LEASEHOLD_URL_FILE)"
                    .into(),
            ),
            _ => Ok(Self {
                urls: said,
                parsed,
                directory: variable(DIRECTORY).map(PathBuf::from).map(absolute),
                file,
                prefix: global.prefix.unwrap_or_default(),
                cacert: global.cacert.map(absolute),
                identity: global.cert.map(absolute).zip(global.key.map(absolute)),
                addresses: global.map_address,
                sharded: global.sharded_pubsub,
                replicas: global.replicas,
                longest_lease: global.longest_lease,
                sources,
            }),
        }
    }

    /// By what a `leasehold` that CMD starts finds the same locks, or fails.
    ///
    /// A file that was named around this command, but not used, is not passed on.
    pub(crate) fn environment(&self) -> Vec<(&'static str, Option<OsString>)> {
        let mut environment = vec![
            ("LEASEHOLD_PREFIX", Some(OsString::from(&self.prefix))),
            (URL_FILE, self.file.as_ref().map(OsString::from)),
        ];
        if !self.urls.is_empty() {
            let urls: Vec<_> = self
                .parsed
                .iter()
                .map(StoreUrl::without_passwords)
                .collect();
            environment.push((URL, Some(urls.join(OsStr::new("\n")))));
        }
        let files = [
            (DIRECTORY, self.directory.as_ref()),
            ("LEASEHOLD_CACERT", self.cacert.as_ref()),
            (
                "LEASEHOLD_CERT",
                self.identity.as_ref().map(|(cert, _)| cert),
            ),
            ("LEASEHOLD_KEY", self.identity.as_ref().map(|(_, key)| key)),
        ];
        let files = files
            .into_iter()
            .filter_map(|(name, file)| Some((name, Some(file?.into()))));
        environment.extend(files);
        if !self.addresses.is_empty() {
            let pairs = self
                .addresses
                .iter()
                .map(|(from, to)| format!("{from}={to}"));
            let pairs: Vec<_> = pairs.collect();
            environment.push(("LEASEHOLD_MAP_ADDRESS", Some(pairs.join(",").into())));
        }
        if let Some(sharded) = self.sharded {
            let said = if sharded { "yes" } else { "no" };
            environment.push(("LEASEHOLD_SHARDED_PUBSUB", Some(said.into())));
        }
        if let Some(longest) = self.longest_lease {
            let said = format!("{}ms", longest.as_millis());
            environment.push(("LEASEHOLD_LONGEST_LEASE", Some(said.into())));
        }
        if let Some(replicas) = self.replicas {
            let said = replicas.to_string();
            environment.push(("LEASEHOLD_REPLICAS", Some(said.into())));
        }
        environment
    }
}

fn parse(urls: &[String]) -> Result<Vec<StoreUrl>, Wrong> {
    let parse = |(url, position): (&String, usize)| {
        url.parse::<StoreUrl>().map_err(|error| {
            let reason = match error {
                Error::Config(reason) => reason,
                other => other.to_string(),
            };
            match urls.len() {
                1 => reason,
                count => format!("URL {position} of {count}: {reason}"),
            }
        })
    };
    urls.iter().zip(1..).map(parse).collect()
}

/// Makes `path` absolute. A path that cannot be resolved, such as an empty one, is left unchanged.
fn absolute(path: PathBuf) -> PathBuf {
    std::path::absolute(&path).unwrap_or(path)
}

/// The path by which CMD can read the file again; none for a pipe, which is empty by then.
fn lasting(file: &Path) -> Option<PathBuf> {
    file.is_file()
        .then(|| std::path::absolute(file).ok())
        .flatten()
}

/// The URLs, one in each line.
fn lines(text: &str) -> Vec<String> {
    let text = text.strip_suffix('\n').unwrap_or(text);
    let lines = text.split('\n');
    let line = |line: &str| line.strip_suffix('\r').unwrap_or(line).to_owned();
    lines.map(line).collect()
}

/// Reads the URLs from the file that `option` names. No message quotes its contents.
fn read(path: &Path, option: &str) -> Result<Vec<String>, Wrong> {
    if path.as_os_str().is_empty() {
        return Err(format!("{option} is empty; expected a file name"));
    }
    if may_contain_password(&path.to_string_lossy()) && !path.exists() {
        return Err(format!(
            "{option} takes a file name; for a URL, use --url or {URL}"
        ));
    }
    let unreadable = |error: io::Error| format!("cannot read {option} {path:?}: {error}");
    let file = File::open(path).map_err(unreadable)?;
    let mode = file.metadata().map_err(unreadable)?.permissions().mode();
    let mut content = String::new();
    file.take(LONGEST)
        .read_to_string(&mut content)
        .map_err(unreadable)?;
    let urls = lines(&content);
    if urls.len() > 1 && urls.iter().any(String::is_empty) {
        return Err(format!(
            "{option} {path:?} has an empty line; expected one URL per line"
        ));
    }
    let has_password = |url: &String| url.parse().is_ok_and(|url: StoreUrl| url.has_password());
    if mode & OTHERS != 0 && urls.iter().any(has_password) {
        output::complain(&format!(
            "warning: {option} {path:?} contains a password and is world-readable; use chmod 600"
        ));
    }
    Ok(urls)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(
        url: Option<&str>,
        variable: Option<&str>,
        require_distributed: bool,
    ) -> Result<Option<String>, Wrong> {
        let global = Global {
            url: url.map(str::to_owned).into_iter().collect(),
            url_file: None,
            require_distributed,
            prefix: None,
            cacert: None,
            cert: None,
            key: None,
            map_address: vec![],
            sharded_pubsub: None,
            replicas: None,
            longest_lease: None,
            sources: Sources::default(),
        };
        let variable = |name: &str| variable.filter(|_| name == URL).map(OsString::from);
        Place::new(global, variable).map(|place| place.urls.into_iter().next())
    }

    #[test]
    fn what_is_said_on_the_line_beats_the_environment() {
        let at = |url: &str| Ok(Some(url.to_owned()));
        assert_eq!(place(None, None, false), Ok(None));
        assert_eq!(place(None, Some("redis://e"), false), at("redis://e"));
        let both = place(Some("redis://l"), Some("redis://e"), true);
        assert_eq!(both, at("redis://l"));
    }

    #[test]
    fn an_empty_url_is_not_this_machine() {
        assert!(place(Some(""), None, false).is_err());
        assert!(place(None, Some(""), false).is_err());
    }

    #[test]
    fn this_machine_is_not_distributed() {
        assert!(place(None, None, true).is_err());
        assert!(place(Some("local:"), None, true).is_err());
    }

    #[test]
    fn the_command_never_sees_the_password() {
        for (url, seen) in [
            ("redis://h:1/0", "redis://h:1/0"),
            ("redis://:secret@h/0", "redis://h/0"),
            ("redis://user:secret@h", "redis://user@h"),
            ("redis://user:se@cr%2Fet@h", "redis://user@h"),
            ("redis://h?password=secret", "redis://h"),
            (
                "rediss://u:secret@h/3?protocol=resp3",
                "rediss://u@h/3?protocol=resp3",
            ),
            (
                "unix:///run/s?db=3&user=u&pass=secret",
                "unix:///run/s?db=3&user=u",
            ),
            ("unix:///run/s?pass=secret", "unix:///run/s"),
            (
                "redis-sentinel://u:secret@h:1,i/locks/3?sentinels=v:secret",
                "redis-sentinel://u@h:1,i/locks/3",
            ),
            ("local:/a?b@c", "local:/a?b@c"),
            ("unix:///run/a@b/s", "unix:///run/a@b/s"),
        ] {
            let parsed: StoreUrl = url.parse().unwrap();
            assert_eq!(parsed.without_passwords(), seen, "{url}");
        }
    }
}
