//! Builds and connects clients.

use std::path::Path;

use leasehold::{Client, ClientBuilder, Error, Memory, Status, Wire};

use crate::config::{Lock, Place};
use crate::output;

/// The settings of a client.
pub(super) fn builder(place: &Place, label: &str) -> Result<ClientBuilder, Error> {
    let read = |file: &Path, option| {
        std::fs::read(file).map_err(|error| {
            let source = place.sources.of(option);
            Error::Config(format!("cannot read {source}: {error}"))
        })
    };
    let mut builder = Client::builder().prefix(&place.prefix).label(label);
    if let Some(file) = &place.cacert {
        builder = builder.ca_certificate(read(file, "cacert")?);
    }
    if let Some((certificate, key)) = &place.identity {
        builder = builder.client_certificate(read(certificate, "cert")?, read(key, "key")?);
    }
    let addresses = place.addresses.iter().map(|(from, to)| (from, to));
    builder = builder.map_addresses(addresses);
    if let Some(sharded) = place.sharded {
        builder = builder.sharded_pubsub(sharded);
    }
    if let Some(replicas) = place.replicas {
        builder = builder.replicas(replicas);
    }
    Ok(builder)
}

/// Connects, and says where to if nobody chose.
pub(super) async fn connect(place: &Place, label: &str) -> Result<Client, Error> {
    let builder = builder(place, label)?;
    let [url, others @ ..] = place.urls.as_slice() else {
        let client = builder.connect("local:").await?;
        let directory = client.directory().unwrap_or_else(|| "".as_ref());
        output::complain(&format!(
            "using the local store in {}, which is not shared with other hosts or users; set \
             --url or LEASEHOLD_URL to use Redis",
            directory.display()
        ));
        return Ok(client);
    };
    if !others.is_empty() {
        return Err(Error::Config(format!(
            "{} supplies {} URLs, but only `run` and `doctor` support more than one",
            place.sources.of("url"),
            place.urls.len()
        )));
    }
    builder.connect(url).await
}

/// What stands under the name of `lock`, whatever kind it is.
pub(super) async fn look(client: &Client, lock: &Lock) -> Result<Option<Status>, Error> {
    if lock.plain {
        return client.mutex(&lock.name).wire(Wire::Plain).status().await;
    }
    client.status(&lock.name).await
}

/// A client on a store in this process, which checks as the one on the store would.
pub(super) fn rehearsal(place: &Place, label: &str) -> Client {
    let builder = Client::builder().prefix(&place.prefix).label(label);
    builder.memory(&Memory::new())
}
