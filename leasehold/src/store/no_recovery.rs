//! Replaces recovery files on Windows, which lacks `flock`.
//!
//! Opening the directory fails, so none of the types has values.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::url::StoreUrl;
use crate::error::{Error, Result};
use crate::model::{AbandonedFile, ClientId, ListedHold};

pub(crate) enum RecoveryDir {}

impl RecoveryDir {
    pub(crate) fn open(
        _: &Path,
        _: &StoreUrl,
        _: ClientId,
        _: Duration,
    ) -> Result<(Self, Option<RecoveryFile>)> {
        Err(Error::invalid(
            &["recovery_dir"],
            "`recovery_dir` is not supported on Windows; without it, the locks of a dead process \
             expire with their TTL",
        ))
    }

    pub(crate) fn files(&self) -> Result<Vec<PathBuf>> {
        match *self {}
    }

    pub(crate) fn read_if_abandoned(&self, _: &Path) -> Option<AbandonedFile> {
        match *self {}
    }
}

pub(crate) enum RecoveryFile {}

impl RecoveryFile {
    pub(crate) fn list(self: &Arc<Self>, _: &ListedHold<'_>) -> Option<Entry> {
        match **self {}
    }

    pub(crate) fn duplicate(&self) -> io::Result<File> {
        match *self {}
    }

    pub(crate) fn warn_if_removed(&self) {
        match *self {}
    }
}

pub(crate) enum Entry {}

impl Entry {
    pub(crate) fn update(&self, _: &ListedHold<'_>) {
        match *self {}
    }

    pub(crate) fn leave(&self) {
        match *self {}
    }

    pub(crate) fn erase(&self) {
        match *self {}
    }
}
