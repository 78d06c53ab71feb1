//! The local store: this machine only, several processes, no server.
//!
//! The state of each hash tag is in a small file, changed under an OS lock ([`file`], [`format`]).
//! A hold is tied to its process by an OS lock on a file of its own ([`hold`]). Waiters are woken
//! by datagrams, and look for themselves a few times a second ([`notify`]). Unused files are removed
//! by [`sweep`].

#[cfg(test)]
mod compat;
mod dir;
mod file;
mod format;
mod hold;
mod notify;
mod reserve;
mod standby;
mod sweep;
mod tokens;

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::UnixDatagram;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use self::dir::Directory;
use self::file::{Entry, Record, Session, Unkept};
use self::hold::{Holds, failed};
use self::notify::{Bell, Listening, News, Ringer, Seen};
use self::reserve::Reservation;
use self::sweep::Sweeper;
use super::{Clock, Event, EventHandler, InFlight, Outcome, SharedClientInfo};
use crate::error::{Error, Result};
use crate::model::{HoldId, LeaseTerm, Name, Timestamp};
use crate::op::Operation;
use crate::op::keyspace::Notification;
use crate::platform;

pub(crate) use hold::HoldFile;

/// How often a waiter looks for holders that died.
const LOOK: Duration = Duration::from_millis(100);
/// How long a file that somebody is in is waited for by calls that name no limit.
const PATIENCE: Duration = Duration::from_secs(2);
/// The line of every request: the file's OS lock puts them in order.
const LINE: u64 = 1;

/// One process's view of the lock files of a directory.
#[derive(Debug)]
pub(crate) struct LocalStore {
    inner: Arc<Inner>,
    tasks: [AbortHandle; 3],
}

struct Inner {
    dir: Directory,
    /// Which boot this is.
    boot: String,
    holds: Holds,
    bell: Bell,
    ringer: Ringer,
    events: Arc<dyn EventHandler>,
    listening: Mutex<Listening>,
    /// Somebody listens.
    begun: Notify,
    /// The socket's file is missing.
    rebind: Notify,
    sweeper: Sweeper,
    runtime: Handle,
    _reservation: Reservation,
}

impl Drop for LocalStore {
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
    }
}

impl LocalStore {
    /// Opens `dir`, or the directory that this user has on this machine.
    pub(crate) fn open(dir: Option<&Path>, events: Arc<dyn EventHandler>) -> Result<Self> {
        let runtime = Handle::try_current()
            .map_err(|_| Error::config("the local store must be opened within a tokio runtime"))?;
        let dir = Directory::open(dir)?;
        let reservation =
            Reservation::new().map_err(|error| failed("cannot reserve file descriptors", error))?;
        let boot = platform::boot_id().map_err(|error| failed("cannot read the boot ID", error))?;
        let wakes = dir::sockets(dir.path());
        let sockets = || Ok((Ringer::new(wakes.clone())?, Bell::hang(&wakes)?));
        let (ringer, (bell, socket)) = sockets()
            .map_err(|error| failed(&format!("cannot create a socket in {wakes:?}"), error))?;
        let inner = Arc::new(Inner {
            boot,
            holds: Holds::new(dir::holds(dir.path())),
            dir,
            bell,
            ringer,
            events,
            listening: Mutex::default(),
            begun: Notify::new(),
            rebind: Notify::new(),
            sweeper: Sweeper::default(),
            runtime,
            _reservation: reservation,
        });
        let backlog = inner.sweep();
        let sweep = tokio::spawn(sweep::run(Arc::clone(&inner), backlog));
        let hear = tokio::spawn(hear(Arc::clone(&inner), socket));
        let look = tokio::spawn(look(Arc::clone(&inner)));
        Ok(Self {
            inner,
            tasks: [
                hear.abort_handle(),
                look.abort_handle(),
                sweep.abort_handle(),
            ],
        })
    }

    /// The directory, for telling the user.
    pub(crate) fn directory(&self) -> &Path {
        self.inner.dir.path()
    }

    /// What tells this directory from others.
    pub(crate) fn number(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.inner.dir.path().hash(&mut hasher);
        hasher.finish()
    }

    /// Runs one operation. Nothing of it is ever run after the future was dropped.
    pub(crate) async fn run<O: Operation>(
        &self,
        op: &O,
        in_flight: &InFlight,
        deadline: Timestamp,
    ) -> Outcome<O::Reply> {
        let path = match self
            .inner
            .restore_directory()
            .and_then(|()| self.inner.place(&op.keys()))
        {
            Ok(path) => path,
            Err(error) => return Outcome::NotExecuted(error),
        };
        match Session::enter(&path, true, deadline).await {
            Ok(Some(session)) => self.inner.perform(session, op, in_flight),
            Ok(None) => Outcome::NotExecuted(Error::unavailable(format!(
                "lock file {path:?} was removed"
            ))),
            Err(error) => Outcome::NotExecuted(error),
        }
    }

    /// Writes the record of the client.
    pub(crate) async fn introduce(&self, introduction: &SharedClientInfo) {
        let Some(record) = introduction.record() else {
            return;
        };
        let deadline = Clock::Boot.now().after(PATIENCE);
        match self.run(&record, &InFlight::default(), deadline).await {
            Outcome::Done(since) => introduction.written(since),
            Outcome::NotExecuted(error) | Outcome::Unknown(error) => {
                tracing::debug!(%error, "failed to write the client record");
            }
        }
    }

    pub(crate) fn subscribe(&self, name: &Name, channel: &str) {
        let file = file::name_for(name.tag());
        self.inner.listening().add(channel, &file, name.as_str());
        self.inner.begun.notify_one();
        self.inner.update_table(file);
    }

    pub(crate) fn unsubscribe(&self, name: &Name, channel: &str) {
        self.inner.listening().remove(channel);
        self.inner.update_table(file::name_for(name.tag()));
    }

    /// Equal only for names whose state is in one file.
    pub(crate) fn slot(&self, name: &Name) -> u64 {
        let (tag, file) = (name.tag(), file::name_for(name.tag()));
        let high = u64::from(crc32fast::hash(tag.as_bytes()));
        (high << 32) | u64::from(crc32fast::hash(file.as_bytes()))
    }

    pub(crate) async fn names(&self, pattern: &str) -> Result<Vec<String>> {
        let deadline = Clock::Boot.now().after(PATIENCE);
        let mut found = vec![];
        self.inner.restore_directory()?;
        let mut files = self.inner.files()?;
        files.sort();
        for path in files {
            let session = match Session::enter(&path, false, deadline).await {
                Ok(Some(session)) => session,
                Ok(None) => continue,
                Err(Error::Protocol(why)) => {
                    tracing::warn!(why, "skipping an unreadable lock file");
                    continue;
                }
                Err(error) => return Err(error),
            };
            let mut state = match session.record(&self.inner.boot) {
                Ok(record) => record.state,
                Err(error) => {
                    tracing::warn!(%error, "skipping an unreadable lock file");
                    continue;
                }
            };
            let now = Clock::Boot.present();
            self.inner.holds.reclaim(&mut state, now)?;
            let names = state.names().filter(|name| super::glob(pattern, name));
            found.extend(names.map(str::to_owned));
        }
        Ok(found)
    }

    /// Registers a hold before it is requested. Its file is created when it is granted.
    pub(crate) fn bind(&self, hold: &HoldId, term: LeaseTerm) -> Result<Arc<HoldFile>> {
        Ok(self.inner.holds.bind(hold, term))
    }
}

impl Inner {
    /// Reopens a removed or replaced directory; the engine then revalidates its holds.
    fn restore_directory(&self) -> Result<()> {
        if !self.dir.is_current() {
            self.dir.reopen()?;
            let directory = self.dir.path().display();
            tracing::warn!(%directory, "the lock directory was removed or replaced");
            self.events.on_event(Event::Reconnected);
        }
        Ok(())
    }

    /// The file of all the keys.
    fn place(&self, keys: &[&str]) -> Result<PathBuf> {
        let mut place = None;
        for key in keys {
            let file = file::name_for(Name::new(key)?.tag());
            if place.get_or_insert_with(|| file.clone()) != &file {
                return Err(Error::protocol(format!(
                    "keys {keys:?} are stored in different lock files"
                )));
            }
        }
        let file = place.ok_or_else(|| Error::protocol("the request has no keys"))?;
        Ok(self.dir.path().join(file))
    }

    /// Runs one operation on the file that is entered.
    fn perform<O: Operation>(
        &self,
        session: Session,
        op: &O,
        in_flight: &InFlight,
    ) -> Outcome<O::Reply> {
        let now = Clock::Boot.present();
        let mut record = match session.record(&self.boot) {
            Ok(record) => record,
            Err(error) => return Outcome::NotExecuted(error),
        };
        let existed = !record.state.is_empty();
        let dead = match self.holds.reclaim(&mut record.state, now) {
            Ok(dead) => dead,
            Err(error) => return Outcome::NotExecuted(error),
        };
        let (reply, added_token) = match self.apply_with_floor(op, &mut record.state, now) {
            Ok(applied) => applied,
            Err(error) => return session.refuse(error),
        };
        if let Err(error) = self
            .holds
            .sync_files(&record.state, &op.keys(), session.path(), now)
        {
            return session.refuse(error);
        }
        let exists = !record.state.is_empty();
        let doubted = in_flight.unanswered().is_some();
        in_flight.sent(LINE);
        match self.keep(session, record, &dead) {
            Ok(_) => {
                in_flight.answered(LINE);
                if existed && !exists {
                    self.sweeper.count_removed();
                } else if (added_token || (exists && !existed)) && self.sweeper.count_added() {
                    // Inline, because a caller that never yields would starve a background task.
                    self.sweep();
                }
                Outcome::Done(reply)
            }
            Err(Unkept::Refused(error)) => {
                // What an earlier request left open stays open.
                if !doubted {
                    in_flight.answered(LINE);
                }
                Outcome::NotExecuted(error)
            }
            Err(Unkept::Unknown(error)) => Outcome::Unknown(error),
        }
    }

    /// Writes the record, leaves the file, and tells the waiters what was announced.
    fn keep(&self, session: Session, mut record: Record, dead: &[HoldId]) -> Result<u64, Unkept> {
        let path = session.path().to_owned();
        let outbox = record.state.take_notifications();
        let generation = session.keep(&record)?;
        // Only now: with the file gone and the state not written, the TTL would decide.
        dead.iter().for_each(|hold| self.holds.remove(hold));
        self.deliver(&path, &record, &outbox);
        Ok(generation)
    }

    fn deliver(&self, path: &Path, record: &Record, outbox: &[Notification]) {
        let mut gone = vec![];
        for notification in outbox {
            let sockets = record.waiters.get(&notification.channel);
            for socket in sockets.into_iter().flatten() {
                if !self.ringer.ring(socket, notification) {
                    gone.push(socket);
                }
            }
        }
        if gone.is_empty() {
            return;
        }
        // If somebody is in the file, whoever announces next finds them gone again.
        let Ok(Entry::Entered(session)) = Session::try_enter(path, false) else {
            return;
        };
        if let Ok(mut record) = session.record(&self.boot) {
            for socket in gone {
                record.unregister(socket, |_| false);
            }
            let _ = session.keep(&record);
        }
    }

    /// Brings the table of waiters in line with who listens here; at once if nobody is in the
    /// file, else soon.
    fn update_table(self: &Arc<Self>, file: String) {
        if self.look_at(&file, false) {
            return;
        }
        let inner = Arc::clone(self);
        self.runtime.clone().spawn(async move {
            let path = inner.dir.path().join(&file);
            let deadline = Clock::Boot.now().after(PATIENCE);
            // If this fails, the next look makes up for it.
            if let Ok(Some(session)) = Session::enter(&path, true, deadline).await {
                inner.attend(&file, session, false);
            }
        });
    }

    /// Looks into a file, unless somebody is in it. Whether nobody was. `regular` looks have time
    /// between them.
    fn look_at(&self, file: &str, regular: bool) -> bool {
        let wanted = !self.listening().within(file).is_empty();
        let enter = |()| Session::try_enter(&self.dir.path().join(file), wanted);
        match self.restore_directory().and_then(enter) {
            Ok(Entry::Entered(session)) => self.attend(file, session, regular),
            Ok(Entry::Missing) => {}
            Ok(Entry::Busy) => return false,
            Err(error) => tracing::warn!(file, %error, "failed to open a lock file"),
        }
        true
    }

    /// Frees what dead holders have, corrects the table of waiters, and tells the listeners what
    /// they would otherwise not learn.
    fn attend(&self, file: &str, session: Session, regular: bool) {
        let now = Clock::Boot.present();
        let read = session.record(&self.boot).and_then(|mut record| {
            let dead = self.holds.reclaim(&mut record.state, now)?;
            Ok((record, dead))
        });
        let (mut record, dead) = match read {
            Ok(read) => read,
            Err(error) => {
                tracing::warn!(file, %error, "failed to read a lock file");
                return;
            }
        };
        if !regular {
            record.forget(|socket| !self.ringer.knows(socket));
        }
        // Read under the file's lock, so that of two who correct the table the later is right.
        let wanted = self.listening().within(file);
        let me = &self.bell.name;
        record.unregister(me, |channel| {
            wanted.iter().any(|one| one.channel == channel)
        });
        let seen: Vec<_> = wanted
            .into_iter()
            .map(|one| {
                let fresh = record.register(&one.channel, me);
                let free = record.state.may_be_free(&one.key);
                (one, fresh, free)
            })
            .collect();
        let generation = match self.keep(session, record, &dead) {
            Ok(generation) => generation,
            Err(Unkept::Refused(error) | Unkept::Unknown(error)) => {
                tracing::warn!(file, %error, "failed to write a lock file");
                return;
            }
        };
        let mut listening = self.listening();
        for (one, fresh, free) in seen {
            let seen = Seen {
                fresh,
                free,
                generation,
                regular,
            };
            let news = listening.looked(&one, seen);
            if news == News::Gap {
                self.events.on_event(Event::Lagged(&one.channel));
            }
            if news != News::Nothing {
                self.events.on_event(Event::Subscribed(&one.channel));
            }
        }
    }

    fn files(&self) -> Result<Vec<PathBuf>> {
        let unreadable = |error| failed(&format!("cannot list {:?}", self.dir.path()), error);
        let mut files = vec![];
        let entries = reserve::open_unreserved(|| fs::read_dir(self.dir.path()));
        for entry in entries.map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?;
            if entry.file_name().to_str().is_some_and(file::is_lock_file) {
                files.push(entry.path());
            }
        }
        Ok(files)
    }

    fn listening(&self) -> MutexGuard<'_, Listening> {
        self.listening
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Passes on what other processes announce.
async fn hear(inner: Arc<Inner>, mut socket: UnixDatagram) {
    let mut buffer = vec![];
    loop {
        let received = tokio::select! {
            biased;
            received = notify::heard(&socket, &mut buffer) => received,
            () = inner.rebind.notified() => {
                // Until this succeeds, waiters notice releases by polling.
                if inner.bell.is_unlinked() && inner.dir.is_current() {
                    socket = inner.bell.rebind().unwrap_or(socket);
                }
                continue;
            }
        };
        match received {
            Ok(channel) => {
                if inner.listening().heard(&channel) {
                    inner.events.on_event(Event::Message(&channel));
                }
            }
            Err(error) => {
                tracing::warn!(%error, "failed to receive a release notification");
                tokio::time::sleep(LOOK).await;
            }
        }
    }
}

/// Looks into the files whose locks are waited for: a holder that died announces nothing.
async fn look(inner: Arc<Inner>) {
    loop {
        if inner.listening().is_empty() {
            inner.begun.notified().await;
        }
        if inner.bell.is_unlinked() {
            inner.rebind.notify_one();
        }
        tokio::time::sleep(LOOK).await;
        let files = inner.listening().files();
        for file in files {
            inner.look_at(&file, true);
            tokio::task::yield_now().await;
        }
    }
}

impl std::fmt::Debug for Inner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Inner")
            .field("dir", &self.dir.path())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{ClientId, Ttl};
    use crate::op::record::{ClientInfo, WriteRecord};

    pub(super) struct Nobody;

    impl EventHandler for Nobody {
        fn on_event(&self, _: Event<'_>) {}
    }

    #[tokio::test]
    async fn who_opens_sweeps_the_records_of_the_dead_and_leaves_those_of_the_living() {
        let dir = tempfile::tempdir().unwrap();
        let open = || LocalStore::open(Some(&dir.path().join("locks")), Arc::new(Nobody)).unwrap();
        let store = open();
        let record = |ttl| {
            let card = ClientInfo {
                host: "here".to_owned(),
                pid: 1,
                program: "test".to_owned(),
                label: String::new(),
            };
            let record = WriteRecord::new(ClientId::random(), card, Ttl::fixed(ttl).unwrap());
            SharedClientInfo::new(record)
        };
        store.introduce(&record(Duration::from_millis(10))).await;
        store.introduce(&record(Duration::from_secs(60))).await;
        assert_eq!(store.inner.files().unwrap().len(), 2);
        tokio::time::sleep(Duration::from_millis(20)).await;
        drop(open());
        assert_eq!(store.inner.files().unwrap().len(), 1);
    }
}
