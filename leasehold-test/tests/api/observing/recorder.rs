//! A metrics recorder that keeps every value.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use metrics::{
    Counter, CounterFn, Gauge, GaugeFn, Histogram, HistogramFn, Key, KeyName, Label, Metadata,
    SharedString, Unit,
};

#[derive(Default)]
pub(crate) struct Recorder {
    /// Keyed by name and labels.
    series: Mutex<BTreeMap<String, Arc<Series>>>,
    /// The type and unit of each metric name.
    described: Mutex<BTreeMap<String, (String, String)>>,
}

struct Series {
    name: String,
    kind: &'static str,
    labels: BTreeMap<String, String>,
    /// Every increment or sample, in order.
    values: Mutex<Vec<f64>>,
}

impl Series {
    fn push(&self, value: f64) {
        self.values.lock().unwrap().push(value);
    }
}

impl CounterFn for Series {
    fn increment(&self, value: u64) {
        self.push(f64::from(u32::try_from(value).unwrap()));
    }

    fn absolute(&self, _: u64) {
        panic!("a counter is only incremented");
    }
}

impl GaugeFn for Series {
    fn increment(&self, value: f64) {
        self.push(value);
    }

    fn decrement(&self, value: f64) {
        self.push(-value);
    }

    fn set(&self, value: f64) {
        assert!(
            self.name.ends_with("_seconds"),
            "clients share a count, so none may set it"
        );
        *self.values.lock().unwrap() = vec![value];
    }
}

impl HistogramFn for Series {
    fn record(&self, value: f64) {
        self.push(value);
    }
}

impl Recorder {
    /// Drops every series, as an exporter does with idle ones.
    #[allow(dead_code, reason = "only the tests of the alerts use it")]
    pub(crate) fn drop_series(&self) {
        self.series.lock().unwrap().clear();
    }

    fn series(&self, key: &Key, kind: &'static str) -> Arc<Series> {
        let of = |label: &Label| (label.key().to_owned(), label.value().to_owned());
        let mut all = self.series.lock().unwrap();
        let series = all.entry(key.to_string()).or_insert_with(|| {
            Arc::new(Series {
                name: key.name().to_owned(),
                kind,
                labels: key.labels().map(of).collect(),
                values: Mutex::default(),
            })
        });
        assert_eq!(series.kind, kind, "{key}");
        Arc::clone(series)
    }

    fn describe(&self, name: &KeyName, kind: &str, unit: Option<Unit>) {
        let unit = unit.expect("every metric has a unit").as_str().to_owned();
        let name = name.as_str().to_owned();
        let described = (kind.to_owned(), unit);
        self.described.lock().unwrap().insert(name, described);
    }

    /// Returns the type and unit of each described metric.
    pub(crate) fn described(&self) -> BTreeMap<String, (String, String)> {
        self.described.lock().unwrap().clone()
    }

    /// Returns the type, unit and labels of each registered metric.
    pub(crate) fn registered(&self) -> BTreeMap<String, (String, String, BTreeSet<String>)> {
        let described = self.described();
        let all = self.series.lock().unwrap();
        let row = |series: &Arc<Series>| {
            let unit = described.get(&series.name).map(|(_, unit)| unit.clone());
            let unit = unit.unwrap_or_else(|| panic!("{} is not described", series.name));
            let row = (
                series.kind.to_owned(),
                unit,
                series.labels.keys().cloned().collect(),
            );
            (series.name.clone(), row)
        };
        all.values().map(row).collect()
    }

    /// Returns the type and unit of each registered metric.
    pub(crate) fn units(&self) -> BTreeMap<String, (String, String)> {
        let rows = self.registered().into_iter();
        rows.map(|(name, (kind, unit, _))| (name, (kind, unit)))
            .collect()
    }

    /// Returns each series as Prometheus names it, with its value. A histogram has only its count.
    #[allow(dead_code, reason = "only the `services` suite calls this")]
    pub(crate) fn scrape(&self) -> BTreeMap<String, f64> {
        let sample = |series: &Arc<Series>| {
            let values = series.values.lock().unwrap();
            let (suffix, value) = match series.kind {
                "histogram" => ("_count", values.len() as f64),
                _ => ("", values.iter().sum()),
            };
            let labels = series
                .labels
                .iter()
                .map(|(name, text)| format!("{name}={text:?}"));
            let labels = Vec::from_iter(labels).join(",");
            (format!("{}{suffix}{{{labels}}}", series.name), value)
        };
        self.series.lock().unwrap().values().map(sample).collect()
    }

    /// Returns all samples of a metric.
    pub(crate) fn samples(&self, name: &str) -> Vec<f64> {
        let all = self.series.lock().unwrap();
        let named = all.values().filter(|series| series.name == name);
        named
            .flat_map(|series| series.values.lock().unwrap().clone())
            .collect()
    }

    /// Returns the value of a gauge or counter, summed over all labels.
    pub(crate) fn value(&self, name: &str) -> f64 {
        self.samples(name).iter().sum()
    }

    /// Like `value`, but sums only the series that have all of these label values.
    pub(crate) fn labelled(&self, name: &str, labels: &[&str]) -> f64 {
        self.each(name, labels).iter().sum()
    }

    /// Returns the value of each series that has all of these label values.
    pub(crate) fn each(&self, name: &str, labels: &[&str]) -> Vec<f64> {
        let all = self.series.lock().unwrap();
        let has = |series: &Series, label: &&str| series.labels.values().any(|one| one == label);
        let named = all.values().filter(|series| series.name == name);
        let matching = named.filter(|series| labels.iter().all(|label| has(series, label)));
        matching
            .map(|series| series.values.lock().unwrap().iter().sum())
            .collect()
    }

    /// Returns `true` if a series with this name, type and label is registered.
    pub(crate) fn has_series(&self, name: &str, kind: &str, (label, value): (&str, &str)) -> bool {
        self.series.lock().unwrap().values().any(|series| {
            series.name == name
                && series.kind == kind
                && series.labels.get(label).is_some_and(|found| found == value)
        })
    }

    /// Returns the values that `label` has in the series of a metric.
    pub(crate) fn label_values(&self, name: &str, label: &str) -> Vec<String> {
        let all = self.series.lock().unwrap();
        let named = all.values().filter(|series| series.name == name);
        named
            .filter_map(|series| series.labels.get(label).cloned())
            .collect()
    }

    /// Returns the name and labels of every series.
    pub(crate) fn texts(&self) -> Vec<String> {
        self.series.lock().unwrap().keys().cloned().collect()
    }
}

impl metrics::Recorder for Recorder {
    fn describe_counter(&self, name: KeyName, unit: Option<Unit>, _: SharedString) {
        self.describe(&name, "counter", unit);
    }

    fn describe_gauge(&self, name: KeyName, unit: Option<Unit>, _: SharedString) {
        self.describe(&name, "gauge", unit);
    }

    fn describe_histogram(&self, name: KeyName, unit: Option<Unit>, _: SharedString) {
        self.describe(&name, "histogram", unit);
    }

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(self.series(key, "counter"))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(self.series(key, "gauge"))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::from_arc(self.series(key, "histogram"))
    }
}
