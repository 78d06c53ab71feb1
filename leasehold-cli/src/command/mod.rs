//! The commands: functions from checked values to an exit code.

mod acquire;
mod count;
mod doctor;
mod hints;
mod locks;
mod ls;
mod parting;
mod reaching;
mod release;
mod renew;
mod run;
mod status;
mod taking;
mod unlock;
mod wait;
mod waiting;
mod warnings;

use std::io::ErrorKind;
use std::path::Path;

use leasehold::{Client, ClientBuilder, Error, Memory, Status, Wire};

use crate::cli::Sources;
use crate::config::Place;
use crate::config::{Config, Lock, Patience, Question, Task};
use crate::exit::Exit;
use crate::output;

use reaching::reach;

/// Runs the command in a runtime of its own.
pub(crate) fn run(config: Config) -> Exit {
    let sources = config.place.sources.clone();
    warnings::install(sources.clone());
    // Renewals must go on while the main thread waits for a slow terminal.
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build();
    match runtime {
        Ok(runtime) => runtime
            .block_on(perform(config))
            .unwrap_or_else(|failure| explain(failure, &sources)),
        Err(error) => {
            output::complain(&format!("cannot start the async runtime: {error}"));
            Exit::Internal
        }
    }
}

async fn perform(config: Config) -> Result<Exit, Failure> {
    let question = match config.task {
        Task::Run(task) => return run::run(&config.place, task).await,
        Task::Acquire(task) => return acquire::acquire(&config.place, task).await,
        Task::Doctor { json } => return doctor::doctor(&config.place, json).await,
        Task::Ask(question) => question,
    };
    match &question {
        Question::Renew(task) => renew::rehearse(&config.place, task).await?,
        Question::Count(task) => count::rehearse(&config.place, task).await?,
        other => rehearse(&config.place, other.lock()).await?,
    }
    let (client, left) = reach(&config.place, "", question.patience()).await?;
    let (names, expected) = hints::expected_by(&question);
    let answer = ask(&client, question, left).await;
    let answer = hints::add_hints(&client, &names, expected, answer).await;
    client.close().await;
    answer
}

async fn ask(client: &Client, question: Question, left: Patience) -> Result<Exit, Failure> {
    match question {
        Question::Status { lock, json } => status::status(client, &lock, json).await,
        Question::Ls { pattern, json } => ls::ls(client, &pattern, json).await,
        Question::Wait(task) => wait::wait(client, task, left).await,
        Question::Renew(task) => renew::renew(client, task).await,
        Question::Release { lock, hold } => release::release(client, &lock, hold).await,
        Question::Unlock { lock } => unlock::unlock(client, &lock).await,
        Question::Count(task) => count::count(client, &task, left).await,
    }
}

/// Why a command ends without having done its work.
#[derive(Debug)]
enum Failure {
    Lock(Error),
    /// Stdout is gone, or the process could not get what it needs from the system.
    System(std::io::Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Lock(error)
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::System(error)
    }
}

/// How a command ends that only prints.
pub(crate) fn tell(printed: std::io::Result<()>) -> Exit {
    match printed {
        Ok(()) => Exit::Success,
        Err(error) => explain(error.into(), &Sources::default()),
    }
}

fn explain(failure: Failure, sources: &Sources) -> Exit {
    if let Failure::System(error) = &failure
        && error.kind() == ErrorKind::BrokenPipe
    {
        // Whoever read our output has seen enough. We end as if by the signal, without a word.
        return Exit::Signal(rustix::process::Signal::PIPE.as_raw());
    }
    let (message, exit) = match failure {
        Failure::Lock(error) => (sources.describe(&error), Exit::from(&error)),
        Failure::System(error) => (format!("I/O error: {error}"), Exit::Internal),
    };
    // A RedLock error has one line per server.
    message.lines().for_each(output::complain);
    exit
}

/// The settings of a client.
fn builder(place: &Place, label: &str) -> Result<ClientBuilder, Error> {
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
async fn connect(place: &Place, label: &str) -> Result<Client, Error> {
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
async fn look(client: &Client, lock: &Lock) -> Result<Option<Status>, Error> {
    if lock.plain {
        return client.mutex(&lock.name).wire(Wire::Plain).status().await;
    }
    client.status(&lock.name).await
}

/// A client on a store in this process, which checks as the one on the store would.
fn rehearsal(place: &Place, label: &str) -> Client {
    let builder = Client::builder().prefix(&place.prefix).label(label);
    builder.memory(&Memory::new())
}

/// Lets the library check a name on a store in this process, before anything is sent.
async fn rehearse(place: &Place, lock: Option<&Lock>) -> Result<(), Error> {
    let Some(lock) = lock else { return Ok(()) };
    let client = rehearsal(place, "");
    let checked = look(&client, lock).await;
    client.close().await;
    checked.map(drop)
}
