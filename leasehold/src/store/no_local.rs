//! Replaces the local store on Windows, which lacks `flock` and Unix datagram sockets.
//!
//! Opening the store fails, so neither type has values.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::{Cursor, EventHandler, KeyPage, Outcome, RequestOptions, SharedClientInfo};
use crate::error::{Error, Result};
use crate::model::{Finding, HoldId, LeaseTerm, Name};
use crate::op::Operation;

#[derive(Debug)]
pub(crate) enum LocalStore {}

impl LocalStore {
    pub(crate) fn open(_: Option<&Path>, _: Arc<dyn EventHandler>) -> Result<Self> {
        Err(Error::invalid(
            &["url"],
            "the local store (\"local:\") is not supported on Windows; use a redis://HOST:PORT \
             URL, or `Client::memory` for locks within one process",
        ))
    }

    pub(crate) fn sustaining_file(&self, _: &HoldId) -> Option<PathBuf> {
        match *self {}
    }

    pub(crate) fn directory(&self) -> &Path {
        match *self {}
    }

    pub(crate) fn examine(&self) -> Result<Option<Finding>> {
        match *self {}
    }

    pub(crate) fn directory_id(&self) -> u64 {
        match *self {}
    }

    pub(crate) fn submit<O: Operation>(
        &self,
        _: O,
        _: RequestOptions,
    ) -> BoxFuture<'static, Outcome<O::Reply>> {
        match *self {}
    }

    pub(crate) fn check_health(&self) -> Result<()> {
        match *self {}
    }

    pub(crate) fn write_client_info(&self, _: &SharedClientInfo) {
        match *self {}
    }

    pub(crate) fn subscribe(&self, _: &Name, _: &str) {
        match *self {}
    }

    pub(crate) fn unsubscribe(&self, _: &Name, _: &str) {
        match *self {}
    }

    pub(crate) fn slot(&self, _: &Name) -> u64 {
        match *self {}
    }

    pub(crate) async fn scan_keys(&self, _: &str, _: &Cursor) -> Result<KeyPage> {
        match *self {}
    }

    pub(crate) fn register_hold(&self, _: &HoldId, _: LeaseTerm) -> Arc<HoldFile> {
        match *self {}
    }
}

#[derive(Debug)]
pub(crate) enum HoldFile {}

impl HoldFile {
    pub(crate) fn mark_accepted(&self) {
        match *self {}
    }

    pub(crate) fn inheritable_fd(&self) -> Result<Option<File>> {
        match *self {}
    }

    pub(crate) fn transfer(&self) -> bool {
        match *self {}
    }

    pub(crate) fn remove(&self) {
        match *self {}
    }
}
