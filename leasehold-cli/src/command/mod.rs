//! The commands: functions from checked values to an exit code.

mod acquire;
mod client;
mod count;
mod doctor;
mod hints;
mod locks;
mod ls;
mod release;
mod renew;
mod run;
mod session;
mod status;
mod unlock;
mod wait;
mod warnings;

use leasehold::{Client, Error};

use crate::config::{Config, Lock, Patience, Place, Question, Task};
use crate::error::{Failure, explain};
use crate::exit::Exit;
use crate::output;

use client::{look, rehearsal};
use session::reach;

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

/// Lets the library check a name on a store in this process, before anything is sent.
async fn rehearse(place: &Place, lock: Option<&Lock>) -> Result<(), Error> {
    let Some(lock) = lock else { return Ok(()) };
    let client = rehearsal(place, "");
    let checked = look(&client, lock).await;
    client.close().await;
    checked.map(drop)
}
