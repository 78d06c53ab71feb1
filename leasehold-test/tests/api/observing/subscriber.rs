//! A tracing subscriber that keeps every span and event.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata};

#[derive(Clone, Default)]
pub(crate) struct Subscriber {
    entries: Arc<Mutex<Vec<Entry>>>,
    serial: Arc<AtomicU64>,
}

/// A span or an event.
struct Entry {
    metadata: &'static Metadata<'static>,
    /// `None` for an event.
    id: Option<u64>,
    values: BTreeMap<String, String>,
}

struct Values<'a>(&'a mut BTreeMap<String, String>);

impl Visit for Values<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name().to_owned(), value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.0.insert(field.name().to_owned(), format!("{value:?}"));
    }
}

type Schema = BTreeMap<String, (String, BTreeSet<String>)>;

impl Subscriber {
    fn documented(&self, spans: bool) -> Schema {
        let mut schema = Schema::new();
        for entry in &*self.entries.lock().unwrap() {
            let metadata = entry.metadata;
            if metadata.target() != "leasehold" || metadata.is_span() != spans {
                continue;
            }
            let fields = metadata
                .fields()
                .iter()
                .map(|field| field.name().to_owned());
            let fields = fields
                .filter(|name| name != "message" && name != "event")
                .collect();
            let level = metadata.level().to_string().to_lowercase();
            let before = schema.insert(metadata.name().to_owned(), (level.clone(), fields));
            assert!(before.is_none_or(|before| before == schema[metadata.name()]));
        }
        schema
    }

    /// Returns the level and fields of each span name.
    pub(crate) fn spans(&self) -> Schema {
        self.documented(true)
    }

    /// Returns the level and fields of each event name.
    pub(crate) fn events(&self) -> Schema {
        self.documented(false)
    }

    /// Returns the distinct values of `field` in spans or events called `name`.
    pub(crate) fn values(&self, name: &str, field: &str) -> BTreeSet<String> {
        let entries = self.entries.lock().unwrap();
        let named = entries.iter().filter(|entry| entry.metadata.name() == name);
        named
            .filter_map(|entry| entry.values.get(field).cloned())
            .collect()
    }

    /// Returns the `lock` field of each event called `name` that refers to `hold`.
    pub(crate) fn locks(&self, name: &str, hold: &str) -> Vec<String> {
        let all = self.entries.lock().unwrap();
        let of = |entry: &&Entry| {
            entry.metadata.name() == name && entry.values.get("hold").is_some_and(|id| id == hold)
        };
        let events = all.iter().filter(of);
        events.map(|entry| entry.values["lock"].clone()).collect()
    }

    /// Returns `true` if an event called `name` has a field equal to `value`. An empty `value`
    /// matches any event with that name.
    pub(crate) fn has(&self, name: &str, value: &str) -> bool {
        let entries = self.entries.lock().unwrap();
        let mut named = entries.iter().filter(|entry| entry.metadata.name() == name);
        named.any(|entry| value.is_empty() || entry.values.values().any(|text| text == value))
    }

    /// Returns the name and values of every span and event, for all captured targets.
    pub(crate) fn texts(&self) -> Vec<String> {
        let entries = self.entries.lock().unwrap();
        let text = |entry: &Entry| format!("{} {:?}", entry.metadata.name(), entry.values);
        entries.iter().map(text).collect()
    }

    /// Returns the values of the events whose `event` field is `name`. Every event must have one.
    pub(crate) fn named(&self, name: &str) -> Vec<BTreeMap<String, String>> {
        let entries = self.entries.lock().unwrap();
        let is_named = |entry: &&Entry| entry.id.is_none() && entry.values["event"] == name;
        entries
            .iter()
            .filter(is_named)
            .map(|entry| entry.values.clone())
            .collect()
    }

    /// Returns the values of every warning.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let entries = self.entries.lock().unwrap();
        let is_warning = |entry: &&Entry| *entry.metadata.level() == tracing::Level::WARN;
        let text = |entry: &Entry| format!("{:?}", entry.values);
        entries.iter().filter(is_warning).map(text).collect()
    }
}

impl tracing::Subscriber for Subscriber {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("leasehold")
    }

    fn new_span(&self, span: &Attributes<'_>) -> Id {
        let id = 1 + self.serial.fetch_add(1, Ordering::SeqCst);
        let mut values = BTreeMap::new();
        span.record(&mut Values(&mut values));
        self.entries.lock().unwrap().push(Entry {
            metadata: span.metadata(),
            id: Some(id),
            values,
        });
        Id::from_u64(id)
    }

    fn record(&self, span: &Id, values: &Record<'_>) {
        let mut entries = self.entries.lock().unwrap();
        let span = entries
            .iter_mut()
            .find(|entry| entry.id == Some(span.into_u64()));
        values.record(&mut Values(&mut span.expect("the span is known").values));
    }

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut values = BTreeMap::new();
        event.record(&mut Values(&mut values));
        self.entries.lock().unwrap().push(Entry {
            metadata: event.metadata(),
            id: None,
            values,
        });
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
