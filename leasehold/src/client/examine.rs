//! Diagnoses a store by its URL, even if no client can use it.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::builder::ClientBuilder;
use crate::engine::{self, Engine, EngineConfig, LiveHolds, Subscriptions, live_check};
use crate::error::Result;
use crate::model::Examined;
use crate::store::closable::Closable;
use crate::store::redis::RedisStore;
use crate::store::{EventHandler, SharedClientInfo, Store};

impl ClientBuilder {
    /// Checks whether the store at `url` is configured safely for locking.
    ///
    /// This runs the same checks as [`Client::examine`](crate::Client::examine), on a temporary
    /// client with these settings. It also works on servers that a client cannot use, such as a
    /// replica.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`connect`](Self::connect), except that a reachable but unusable
    /// server is reported as a finding.
    #[doc(alias = "doctor")]
    #[doc(alias = "diagnose")]
    pub async fn examine(self, url: &str) -> Result<Vec<Examined>> {
        self.examine_url(url).await
    }

    fn examine_url(self, url: &str) -> BoxFuture<'_, Result<Vec<Examined>>> {
        Box::pin(async move {
            let url = url.parse()?;
            let builder = self.prepare(&url)?;
            if url.is_local() || url.is_memory() {
                let client = builder.open(url).await?;
                let reports = client.examine().await;
                client.close().await;
                return reports;
            }
            // Without a client record, which a failed connection attempt would leave behind.
            let config = EngineConfig {
                client_info: Arc::new(SharedClientInfo::none()),
                ..builder.engine_config()
            };
            // This only validates the directory. A diagnosis releases no lock of another process.
            builder.open_recovery_dir(&url, config.id)?;
            let mut settings = builder.redis_settings(&url, &config)?;
            settings.lazy = false;
            let mut reports = RedisStore::examine_url(&url, &settings, &builder.prefix).await?;
            let subscriptions = Arc::<Subscriptions>::default();
            let events = Arc::clone(&subscriptions) as Arc<dyn EventHandler>;
            match RedisStore::connect(&url, settings, events).await {
                Ok(store) => {
                    let store = Store::Redis(Closable::new(store));
                    let engine = Engine::start(store, subscriptions, config);
                    let checked = live_check::run(&engine, &mut reports).await;
                    engine::close(&engine, LiveHolds::Release).await;
                    checked?;
                }
                Err(error) => live_check::report_connect_error(&mut reports, &error),
            }
            Ok(reports)
        })
    }
}
