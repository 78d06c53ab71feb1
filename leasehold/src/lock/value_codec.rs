//! Converts between a mutex's value and its stored bytes.

use std::time::Duration;

use crate::error::{Error, Result};
use crate::model::{Name, Ttl};
use crate::op::value::{MAX_LEN, Update};

/// The type and the TTL of a value. No error contains the value, which may be a secret.
pub(super) struct Codec<T> {
    encode: fn(&T) -> Result<Vec<u8>, String>,
    decode: fn(&[u8]) -> Result<T, String>,
    pub(super) ttl: Option<Duration>,
}

impl Codec<Vec<u8>> {
    pub(super) const BYTES: Self = Self {
        encode: |bytes| Ok(bytes.clone()),
        decode: |bytes| Ok(bytes.to_vec()),
        ttl: None,
    };
}

#[cfg(feature = "serde")]
impl<T: serde::Serialize + serde::de::DeserializeOwned> Codec<T> {
    pub(super) fn json(ttl: Option<Duration>) -> Self {
        let decode = |bytes: &[u8]| {
            serde_json::from_slice(bytes).map_err(|error| {
                let (name, line, column) =
                    (std::any::type_name::<T>(), error.line(), error.column());
                format!("it is not JSON for {name} (line {line}, column {column})")
            })
        };
        let encode = |value: &T| serde_json::to_vec(value).map_err(|error| error.to_string());
        Self {
            encode,
            decode,
            ttl,
        }
    }
}

impl<T> Codec<T> {
    pub(super) fn checked_ttl(&self) -> Result<Option<Ttl>> {
        self.ttl.map(Ttl::of_value).transpose()
    }

    /// Returns the update, and the value as the next reader will see it. Refuses one that nobody
    /// could read, such as NaN in JSON.
    pub(super) fn encode(&self, lock: &Name, value: Option<&T>) -> Result<(Update, Option<T>)> {
        let refuse = |cause| {
            Error::config(format!(
                "cannot store the value of lock {:?}: {cause}",
                lock.as_str()
            ))
        };
        let bytes = value.map(self.encode).transpose().map_err(refuse)?;
        let update = Update {
            value: bytes.as_deref().map(Into::into),
            ttl: self.checked_ttl()?,
        };
        let decoded = bytes.map(|bytes| self.parse(&bytes)).transpose();
        Ok((update, decoded.map_err(refuse)?))
    }

    pub(super) fn decode(&self, lock: &Name, bytes: &[u8]) -> Result<T> {
        self.parse(bytes).map_err(|cause| {
            let key = lock.value_key();
            Error::protocol(format!("cannot read the value in the key {key:?}: {cause}"))
        })
    }

    fn parse(&self, bytes: &[u8]) -> Result<T, String> {
        if bytes.len() > MAX_LEN {
            return Err(format!("it has more than {MAX_LEN} bytes"));
        }
        (self.decode)(bytes)
    }
}

impl<T> Copy for Codec<T> {}

impl<T> Clone for Codec<T> {
    fn clone(&self) -> Self {
        *self
    }
}
