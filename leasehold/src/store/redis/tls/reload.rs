//! Certificates and keys that are read again for every connection.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::error::{Error, Result};
use crate::store::Clock;
use crate::sync::Mutex;
use crate::telemetry::{self, log};

/// How long a connection waits for the files before it uses their previous contents.
const READ_TIMEOUT: Duration = Duration::from_millis(500);
/// The size limit of a file. A bundle of all public CA certificates has about 250 KiB.
const MAX_FILE_MIB: u64 = 4;

/// Where PEM data comes from.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Source {
    Pem(Vec<u8>),
    File(PathBuf),
}

/// A source, the setting that has supplied it, and its description.
pub(super) type Origin = (Source, &'static str, &'static str);

/// The contents of `N` sources that change together, such as a certificate and its key.
pub(super) struct Input<const N: usize> {
    pub(super) contents: [Vec<u8>; N],
    /// The sources that are regular files. Any other, such as a pipe, can be read only once.
    files: [Option<PathBuf>; N],
}

impl<const N: usize> Input<N> {
    /// Reads each source. Errors use its description, because a mistaken path could be a key.
    pub(super) fn read(sources: [Origin; N]) -> Result<Self> {
        let mut input = Self {
            contents: [const { Vec::new() }; N],
            files: [const { None }; N],
        };
        for (index, (source, setting, description)) in sources.iter().enumerate() {
            let unreadable =
                |error| Error::invalid(&[*setting], format!("cannot read {description}: {error}"));
            let same = sources[..index].iter().position(|(s, ..)| s == source);
            input.contents[index] = match (source, same) {
                (_, Some(same)) => input.contents[same].clone(),
                (Source::Pem(pem), None) => pem.clone(),
                (Source::File(path), None) => read_file(path).map_err(unreadable)?,
            };
            if let Source::File(path) = source
                && path.is_file()
            {
                input.files[index] = Some(std::path::absolute(path).map_err(unreadable)?);
            }
        }
        Ok(input)
    }

    fn read_again(&self) -> io::Result<[Vec<u8>; N]> {
        let mut contents = self.contents.clone();
        for (content, file) in contents.iter_mut().zip(&self.files) {
            let Some(file) = file else { continue };
            // Opening a FIFO would block.
            if !fs::metadata(file)?.is_file() {
                return Err(io::Error::other("it is no longer a regular file"));
            }
            *content = read_file(file)?;
        }
        Ok(contents)
    }
}

/// Reads a file up to the size limit, because a file such as `/dev/zero` never ends.
fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?.take((MAX_FILE_MIB << 20) + 1);
    let mut contents = Vec::new();
    file.read_to_end(&mut contents)?;
    if file.limit() == 0 {
        let reason = format!("it is larger than {MAX_FILE_MIB} MiB");
        return Err(io::Error::other(reason));
    }
    Ok(contents)
}

type Parse<T, const N: usize> = fn(&[Vec<u8>; N]) -> Result<T>;

/// A value that is parsed from an [`Input`], and follows changes to its files.
pub(super) enum Reloading<T, const N: usize> {
    Fixed(Arc<T>),
    Files(Arc<Files<T, N>>),
}

pub(super) struct Files<T, const N: usize> {
    description: &'static str,
    parse: Parse<T, N>,
    /// The last valid input. The reader holds the lock, so a hung file system blocks one thread.
    input: Arc<tokio::sync::Mutex<Input<N>>>,
    value: Mutex<Arc<T>>,
}

impl<T: Send + Sync + 'static, const N: usize> Reloading<T, N> {
    pub(super) fn new(
        input: Input<N>,
        description: &'static str,
        parse: Parse<T, N>,
    ) -> Result<Self> {
        let value = Arc::new(parse(&input.contents)?);
        if input.files.iter().all(Option::is_none) {
            return Ok(Self::Fixed(value));
        }
        Ok(Self::Files(Arc::new(Files {
            description,
            parse,
            input: Arc::new(tokio::sync::Mutex::new(input)),
            value: Mutex::new(value),
        })))
    }

    /// Reads the files, and returns their value or else the last valid one.
    pub(super) async fn current(&self) -> Arc<T> {
        let files = match self {
            Self::Fixed(value) => return Arc::clone(value),
            Self::Files(files) => files,
        };
        let deadline = Clock::Boot.now().after(READ_TIMEOUT);
        let reload = Arc::clone(files).reload_on_own_thread();
        if Clock::Boot.timeout_at(deadline, reload).await != Some(true) {
            let file = files.description;
            log!(
                warn,
                tls_file_failed,
                "cannot read a TLS file in time; using its previous contents",
                file
            );
        }
        Arc::clone(&files.value.lock())
    }
}

impl<T: Send + Sync + 'static, const N: usize> Files<T, N> {
    /// Returns `true` if the thread ran. The caller may be the renewal thread, which must not
    /// block. With `spawn_blocking`, a read that hangs would keep the runtime from shutting down.
    async fn reload_on_own_thread(self: Arc<Self>) -> bool {
        let mut input = Arc::clone(&self.input).lock_owned().await;
        let (sender, receiver) = oneshot::channel();
        let thread = std::thread::Builder::new().name("leasehold-tls".to_owned());
        let spawned = thread.spawn(move || {
            let result = self.reload(&mut input);
            drop(input);
            if let Err(reason) = result {
                telemetry::config_warning(&format!(
                    "cannot reload the {}, so the previous one stays in use: {reason}",
                    self.description
                ));
            }
            // The caller may have timed out.
            let _ = sender.send(());
        });
        spawned.is_ok() && receiver.await.is_ok()
    }

    fn reload(&self, input: &mut Input<N>) -> Result<(), String> {
        let contents = input.read_again().map_err(|error| error.to_string())?;
        if contents != input.contents {
            let value = (self.parse)(&contents).map_err(|error| match error {
                Error::Config(invalid) => invalid.to_string(),
                other => other.to_string(),
            })?;
            *self.value.lock() = Arc::new(value);
            input.contents = contents;
        }
        Ok(())
    }
}
