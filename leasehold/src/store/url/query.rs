//! Query parameters, under the names that common Redis clients use.

use std::path::PathBuf;

use url::form_urlencoded::byte_serialize;

use super::component::{self, absolute, decode, invalid};
use super::types::{Options, StoreUrl, Target};
use crate::error::Result;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Key {
    Database,
    Username,
    Password,
    /// `user:password` for the sentinels.
    Sentinels,
    SentinelUsername,
    SentinelPassword,
    Tls,
    CaFile,
    CertFile,
    ClientKeyFile,
    Verify,
    SkipVerify,
    Protocol,
    Unknown,
}

impl Key {
    /// Looks up a name, ignoring case, `_` and `-`.
    fn from_name(name: &str) -> Self {
        match name.to_ascii_lowercase().replace(['_', '-'], "").as_str() {
            "db" | "database" => Self::Database,
            "user" | "username" => Self::Username,
            "pass" | "password" => Self::Password,
            "sentinels" => Self::Sentinels,
            "sentinelusername" => Self::SentinelUsername,
            "sentinelpassword" => Self::SentinelPassword,
            "ssl" | "tls" => Self::Tls,
            "sslcacerts" => Self::CaFile,
            "sslcertfile" => Self::CertFile,
            "sslkeyfile" => Self::ClientKeyFile,
            "sslcertreqs" | "sslcheckhostname" | "verifypeer" | "rejectunauthorized" => {
                Self::Verify
            }
            "skipverify" | "insecure" => Self::SkipVerify,
            "protocol" => Self::Protocol,
            _ => Self::Unknown,
        }
    }

    fn is_secret(self) -> bool {
        matches!(
            self,
            Self::Password | Self::Sentinels | Self::SentinelPassword
        )
    }

    fn is_for_sentinels(self) -> bool {
        matches!(
            self,
            Self::Sentinels | Self::SentinelUsername | Self::SentinelPassword
        )
    }
}

pub(super) struct Parameter {
    key: Key,
    /// How messages refer to it: by name, or by position if the name could be part of a password.
    label: String,
    name: String,
    /// Still percent-encoded.
    value: String,
}

/// Splits a query into parameters.
pub(super) fn split(query: &str, is_socket: bool) -> Result<Vec<Parameter>> {
    let mut parameters: Vec<Parameter> = Vec::new();
    for pair in query.split('&') {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let name = decode(name).unwrap_or_default();
        let (key, has_value) = (Key::from_name(&name), pair.contains('='));
        // The password in `sentinels=` may contain an unescaped `&`.
        if let Some(last) = parameters.last_mut()
            && last.key == Key::Sentinels
            && (key == Key::Unknown || !has_value)
        {
            last.value.extend(["&", pair]);
            continue;
        }
        if pair.is_empty() {
            continue;
        }
        // In `redis://user:12?34@host`, the apparent host and port are credentials.
        if key == Key::Unknown && pair.contains('@') && !is_socket {
            return Err(component::unescaped_delimiter());
        }
        let is_name_char = |c: char| c.is_ascii_alphanumeric() || "_-.[]".contains(c);
        // In `password=ab&Xy9z==`, the apparent parameter is the rest of the password.
        let continues_secret = parameters.iter().any(|earlier| earlier.key.is_secret())
            && (value.trim_matches('=').is_empty() || name.contains(|c: char| c.is_ascii_digit()));
        let is_name = has_value && name.chars().all(is_name_char) && !continues_secret;
        let label = if key != Key::Unknown || is_name {
            format!("{name:?}")
        } else {
            format!("number {}", parameters.len() + 1)
        };
        let is_flag = key == Key::Tls && !has_value;
        let value = if is_flag { "true" } else { value }.to_owned();
        parameters.push(Parameter {
            key,
            label,
            name,
            value,
        });
    }
    Ok(parameters)
}

/// Applies the parameters to `parsed`, and adds a warning for each one that has no effect.
pub(super) fn apply(parameters: &[Parameter], parsed: &mut StoreUrl) -> Result<()> {
    for parameter in parameters
        .iter()
        .filter(|parameter| !parameter.value.is_empty())
    {
        parameter.set_option(&mut parsed.options)?;
    }
    check_certificate_files(&parsed.options)?;
    let mut separator = '?';
    for parameter in parameters {
        if let Some(reason) = parameter.reason_to_ignore(parsed) {
            let warning = format!("ignoring URL parameter {}: {reason}", parameter.label);
            parsed.warnings.push(warning);
        } else if !parameter.key.is_secret() {
            let (name, value) = (&parameter.name, parameter.portable_value()?);
            parsed.redacted.push(format!("{separator}{name}={value}"));
            separator = '&';
        }
    }
    Ok(())
}

impl Parameter {
    fn set_option(&self, options: &mut Options) -> Result<()> {
        let (server, sentinel) = (&mut options.credentials, &mut options.sentinel_credentials);
        match self.key {
            Key::Database => self.set(&mut options.database, component::database(&self.text()?)?),
            Key::Username => self.set(&mut server.username, self.text()?),
            Key::Password => self.set(&mut server.password, self.text()?),
            Key::SentinelUsername => self.set(&mut sentinel.username, self.text()?),
            Key::SentinelPassword => self.set(&mut sentinel.password, self.text()?),
            Key::Sentinels => {
                let credentials = component::credentials(&self.value)?;
                if let Some(username) = credentials.username {
                    self.set(&mut sentinel.username, username)?;
                }
                let set = |password| self.set(&mut sentinel.password, password);
                credentials.password.map_or(Ok(()), set)
            }
            Key::Tls => {
                let error = || invalid(format!("parameter {} must be true or false", self.label));
                self.set(&mut options.tls, self.boolean().ok_or_else(error)?)
            }
            Key::CaFile => self.set(&mut options.ca_file, self.path()?),
            Key::CertFile => self.set(&mut options.cert_file, self.path()?),
            Key::ClientKeyFile => self.set(&mut options.key_file, self.path()?),
            Key::Verify | Key::SkipVerify | Key::Protocol | Key::Unknown => Ok(()),
        }
    }

    /// Sets an option, unless it already has a different value.
    fn set<T: PartialEq>(&self, option: &mut Option<T>, value: T) -> Result<()> {
        if option.as_ref().is_some_and(|earlier| *earlier != value) {
            let source = match self.key {
                Key::Database => "the path or ",
                Key::Username | Key::Password => "the credentials before the @ or ",
                Key::Tls => "the scheme or ",
                _ => "",
            };
            return Err(invalid(format!(
                "parameter {} contradicts {source}an earlier parameter; keep only one of them",
                self.label
            )));
        }
        *option = Some(value);
        Ok(())
    }

    fn reason_to_ignore(&self, parsed: &StoreUrl) -> Option<&'static str> {
        match self.key {
            Key::Unknown => Some("it is not supported"),
            _ if self.value.is_empty() => Some("it has no value"),
            Key::Protocol if !["3", "resp3"].contains(&self.value.as_str()) => {
                Some("the client always uses RESP3")
            }
            Key::Verify | Key::SkipVerify => {
                let verifies = self.boolean() == Some(self.key == Key::Verify);
                let is_satisfied = verifies && parsed.options.tls == Some(true);
                (!is_satisfied).then(|| verification_policy(&parsed.options))
            }
            key if key.is_for_sentinels() && !matches!(parsed.target, Target::Sentinels(..)) => {
                Some("it applies only to redis-sentinel: URLs")
            }
            _ => None,
        }
    }

    /// Returns the encoded value, made independent of the current directory.
    fn portable_value(&self) -> Result<String> {
        Ok(match self.key {
            Key::CaFile | Key::CertFile | Key::ClientKeyFile => {
                byte_serialize(self.path()?.as_os_str().as_encoded_bytes()).collect()
            }
            _ => self.value.clone(),
        })
    }

    fn text(&self) -> Result<String> {
        if !self.key.is_secret() {
            component::reject_embedded_password(&self.value)?;
        }
        decode(&self.value.replace('+', " "))
    }

    fn path(&self) -> Result<PathBuf> {
        absolute(&self.text()?)
    }

    fn boolean(&self) -> Option<bool> {
        match self.value.to_ascii_lowercase().as_str() {
            "true" | "t" | "yes" | "y" | "on" | "1" => Some(true),
            "required" | "cert_required" | "full" => Some(true),
            "false" | "f" | "no" | "n" | "off" | "0" | "none" => Some(false),
            _ => None,
        }
    }
}

fn check_certificate_files(options: &Options) -> Result<()> {
    if options.key_file.is_some() && options.cert_file.is_none() {
        return Err(invalid("parameter \"ssl_keyfile\" needs \"ssl_certfile\""));
    }
    if (options.ca_file.is_some() || options.cert_file.is_some()) && options.tls != Some(true) {
        return Err(invalid(
            "parameters \"ssl_ca_certs\" and \"ssl_certfile\" need TLS; use a rediss: URL",
        ));
    }
    Ok(())
}

/// Explains why a URL cannot configure certificate verification.
pub(super) fn verification_policy(options: &Options) -> &'static str {
    match options.tls {
        Some(true) => {
            "certificates are always verified; to trust a private CA, add ssl_ca_certs=FILE"
        }
        _ => "the connection does not use TLS, which needs a rediss: URL",
    }
}
