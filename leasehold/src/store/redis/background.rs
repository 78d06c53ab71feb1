//! A client's second set of connections, which the background thread opens on first use.
//!
//! They carry the renewals, which therefore neither depend on the application's runtime nor queue
//! behind its requests.

use std::sync::{Arc, OnceLock};

use futures_util::future::{BoxFuture, Either, select};

use super::discovery::Discovery;
use super::request;
use super::settings::Settings;
use crate::error::Error;
use crate::op::Operation;
use crate::store::url::StoreUrl;
use crate::store::{Event, EventHandler, Outcome, RequestOptions, SharedClientInfo, background};

pub(super) struct BackgroundConnections {
    url: StoreUrl,
    settings: Settings,
    events: Arc<dyn EventHandler>,
    discovery: OnceLock<Discovery>,
}

impl BackgroundConnections {
    pub(super) fn new(url: &StoreUrl, settings: &Settings, events: Arc<dyn EventHandler>) -> Self {
        Self {
            url: url.clone(),
            settings: Settings {
                client_info: Arc::new(SharedClientInfo::none()),
                ..settings.clone()
            },
            events: Arc::new(BackgroundEvents(events)),
            discovery: OnceLock::new(),
        }
    }

    /// Submits an idempotent request.
    ///
    /// Until the background connection is open, the request also goes to the `main` connection, and
    /// the first reply counts. A lease then survives a server that accepts no further connections.
    pub(super) fn submit<O: Operation>(
        &self,
        main: &Discovery,
        op: O,
        options: RequestOptions,
    ) -> BoxFuture<'static, Outcome<O::Reply>> {
        debug_assert!(O::IDEMPOTENT);
        let replicas = self.settings.replicas;
        let Some(own) = self.discovery() else {
            return request::submit(main, replicas, op, options);
        };
        let session = |discovery: &Discovery| {
            let topology = discovery.get()?;
            topology.try_session(topology.route(|| op.keys().first().copied()))
        };
        match (session(own), session(main)) {
            // The host name may now lead to another server than it did for this connection.
            (Some(own), Some(main)) if own.connection.id < main.connection.id => {
                own.connection.close();
            }
            (Some(_), _) => return request::submit(own, replicas, op, options),
            (None, _) => {}
        }
        let copy = RequestOptions {
            in_flight: Arc::default(),
            background: false,
            ..options
        };
        let fallback = request::submit(main, replicas, op.clone(), copy);
        let preferred = request::submit(own, replicas, op, options);
        Box::pin(first_reply(preferred, fallback))
    }

    fn discovery(&self) -> Option<&Discovery> {
        self.discovery.get().or_else(|| {
            let runtime = background::runtime()?;
            Some(self.discovery.get_or_init(|| {
                let (url, settings) = (self.url.clone(), self.settings.clone());
                Discovery::start(&runtime, url, settings, Arc::clone(&self.events))
            }))
        })
    }
}

/// Returns the first reply to either request, or else the more informative failure.
async fn first_reply<T>(
    preferred: BoxFuture<'static, Outcome<T>>,
    fallback: BoxFuture<'static, Outcome<T>>,
) -> Outcome<T> {
    match select(preferred, fallback).await {
        Either::Left((Outcome::NotExecuted(error), fallback)) => match fallback.await {
            // The client's runtime has shut down, which says nothing about the server.
            Outcome::NotExecuted(Error::Closed(_)) => Outcome::NotExecuted(error),
            outcome => outcome,
        },
        Either::Right((Outcome::NotExecuted(Error::Closed(_)), preferred)) => preferred.await,
        // After any other failure the caller retries, instead of waiting for the other request.
        Either::Left((outcome, _)) | Either::Right((outcome, _)) => outcome,
    }
}

/// Reports the events of the background connections.
struct BackgroundEvents(Arc<dyn EventHandler>);

impl EventHandler for BackgroundEvents {
    fn on_event(&self, event: Event<'_>) {
        self.0.on_event(match event {
            // A new connection tracks no keys. The holds are checked, but they become uncertain
            // only if the main connection was lost too.
            Event::Reconnected => Event::InvalidatedAll,
            other => other,
        });
    }
}

impl std::fmt::Debug for BackgroundConnections {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackgroundConnections")
            .finish_non_exhaustive()
    }
}
