//! Checks that the sentinels agree on the master and can authorize a failover.

use std::time::Duration;

use redis::Value;
use tokio::task::JoinSet;

use super::talk::{Talk, command};
use super::worst;
use crate::error::{Error, Refusal, Result};
use crate::model::{Examined, Finding, Severity, Topic};
use crate::store::redis::dial::{Address, Endpoint};
use crate::store::redis::error;
use crate::store::redis::reply::{pairs, text};
use crate::store::redis::sentinel::Group;

/// With fewer, the failure of one machine may leave no majority.
const ENOUGH: u64 = 3;

/// What one sentinel says.
struct Said {
    sentinel: String,
    master: Address,
    epoch: u64,
    /// How many there are, as far as it knows.
    known: u64,
    /// Why no failover would be decided.
    no_quorum: Option<String>,
}

/// Asks all sentinels. What was found, and the master by the newest configuration.
pub(super) async fn ask(group: &Group, limit: Duration) -> Result<(Examined, Endpoint)> {
    let mut asking = JoinSet::new();
    for logins in group.sentinels.clone() {
        let service = group.service.clone();
        asking.spawn(async move {
            let name = logins.first().map(Endpoint::to_string).unwrap_or_default();
            (name, ask_one(logins, &service, limit).await)
        });
    }
    let (mut said, mut failed) = (vec![], vec![]);
    while let Some(answer) = asking.join_next().await {
        match answer {
            Ok((_, Ok(answer))) => said.push(answer),
            Ok((name, Err(error))) => failed.push((name, error)),
            Err(ended) => failed.push((String::new(), Error::unavailable(ended.to_string()))),
        }
    }
    said.sort_by_key(|said| std::cmp::Reverse(said.epoch));
    let Some(newest) = said.first() else {
        return Err(worst(failed.into_iter().map(|(_, error)| error)));
    };
    let master = group.server.at(&newest.master)?;
    let mut findings = findings(&said, group.sentinels.len());
    findings.extend(failed.iter().map(|(name, error)| {
        let seen = format!("cannot query sentinel {name}: {error}");
        let why = "fewer sentinels remain to report the master and authorize a failover";
        Finding::new(Severity::Warning, Topic::Sentinels, seen, why).cured_by(
            "check that this sentinel is reachable, accepts the URL's credentials and monitors \
             the master, or remove it from the URL",
        )
    }));
    let name = format!("the sentinels of {}", group.service);
    let what = format!("{} of {} replied", said.len(), group.sentinels.len());
    Ok((Examined::new(name, what, findings), master))
}

async fn ask_one(logins: Vec<Endpoint>, service: &str, limit: Duration) -> Result<Said> {
    let mut last = Error::config("the URL lists no sentinel");
    for sentinel in logins {
        // Many have the servers' password, and many none.
        match Talk::begin(&sentinel, limit).await {
            Ok(mut talk) => return hear(&mut talk, sentinel.to_string(), service).await,
            Err(error @ Error::Refused(Refusal::Auth(_))) => last = error,
            Err(other) => return Err(other),
        }
    }
    Err(last)
}

async fn hear(talk: &mut Talk, sentinel: String, service: &str) -> Result<Said> {
    let mut questions = redis::pipe();
    for question in ["MASTER", "GET-MASTER-ADDR-BY-NAME", "CKQUORUM"] {
        questions.add_command(command(&format!("SENTINEL {question} KEY"), service));
    }
    let answers = talk.send_pipeline(&questions).await?;
    let [state, place, quorum] = answers.as_slice() else {
        return Err(Error::protocol(format!(
            "sentinel {sentinel} sent {} replies to 3 commands",
            answers.len()
        )));
    };
    if let Value::ServerError(refused) = state {
        let words = error::words(refused);
        return Err(match words.contains("No such master") {
            true => Error::config(format!(
                "sentinel {sentinel} monitors no master named {service:?}; check the master name \
                 in the URL"
            )),
            false => error::classify(refused, "").error,
        });
    }
    let state = pairs(state);
    let number = |name: &str| state.get(name).and_then(|value| value.parse::<u64>().ok());
    let no_quorum = match quorum {
        Value::ServerError(refused) if refused.code() == "NOQUORUM" => Some(error::words(refused)),
        _ => None,
    };
    Ok(Said {
        sentinel,
        master: address(place)?,
        epoch: number("config-epoch").unwrap_or(0),
        known: number("num-other-sentinels").unwrap_or(0) + 1,
        no_quorum,
    })
}

fn findings(said: &[Said], named: usize) -> Vec<Finding> {
    let mut findings = vec![];
    let mut add = |severity, seen: String, why: &str, cure: &str| {
        let finding = Finding::new(severity, Topic::Sentinels, seen, why);
        findings.push(finding.cured_by(cure));
    };
    if said.iter().any(|one| one.master != said[0].master) {
        let place = |one: &Said| {
            let Address { host, port } = &one.master;
            format!("{} reports {host}:{port}", one.sentinel)
        };
        let places: Vec<_> = said.iter().map(place).collect();
        add(
            Severity::Error,
            format!(
                "the sentinels disagree on the master: {}",
                places.join(", ")
            ),
            "clients may acquire the same lock on different masters",
            "check again in a minute; if they still disagree, run SENTINEL RESET on the sentinels \
             that report the old master",
        );
    }
    let known = said.iter().map(|one| one.known).max().unwrap_or(0);
    if known < ENOUGH {
        add(
            Severity::Warning,
            format!("the number of sentinels monitoring the master is {known}"),
            "if one host fails, too few sentinels may remain to authorize a failover",
            "run at least three sentinels on separate hosts",
        );
    }
    if let Some(words) = said.iter().find_map(|one| one.no_quorum.as_ref()) {
        add(
            Severity::Warning,
            format!("SENTINEL CKQUORUM failed: {words}"),
            "failover is impossible, so locks are unavailable whenever the master is down",
            "start the missing sentinels; if a majority is already running, lower the quorum with \
             SENTINEL SET",
        );
    }
    if named == 1 && known > 1 {
        add(
            Severity::Note,
            format!("the URL lists only 1 of {known} sentinels"),
            "a client that starts while that sentinel is down cannot find the master",
            "list every sentinel in the URL",
        );
    }
    findings
}

fn address(reply: &Value) -> Result<Address> {
    if let Value::Array(items) = reply
        && let [host, port] = items.as_slice()
        && let Ok(port) = text(port).parse()
    {
        let host = text(host);
        return Ok(Address { host, port });
    }
    Err(Error::protocol(
        "SENTINEL GET-MASTER-ADDR-BY-NAME did not return a host and port",
    ))
}
