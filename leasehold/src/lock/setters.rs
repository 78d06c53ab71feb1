//! The builder methods that the async and blocking lock handles share.

/// Defines the listed setters as inherent methods, each with the given docs and attributes.
///
/// The type must have a method `fn configure(self, set: impl Fn(&mut LockOptions)) -> Self`.
macro_rules! setters {
    ($($(#[$attr:meta])* pub fn $name:ident(..);)+) => {
        $(setters!(@$name $(#[$attr])* #[must_use]);)+
    };
    (@fixed_lease $(#[$attr:meta])*) => {
        $(#[$attr])*
        pub fn fixed_lease(self, lease: std::time::Duration) -> Self {
            self.configure(|options| options.lease = $crate::lock::LeaseMode::Fixed(lease))
        }
    };
    (@ttl $(#[$attr:meta])*) => {
        $(#[$attr])*
        pub fn ttl(self, ttl: std::time::Duration) -> Self {
            self.configure(|options| options.lease = $crate::lock::LeaseMode::Renewed(ttl))
        }
    };
    (@max_hold $(#[$attr:meta])*) => {
        $(#[$attr])*
        pub fn max_hold(self, longest: std::time::Duration) -> Self {
            self.configure(|options| options.max_hold = Some(longest))
        }
    };
    (@outage $(#[$attr:meta])*) => {
        $(#[$attr])*
        pub fn outage(self, longest: std::time::Duration) -> Self {
            self.configure(|options| options.outage = longest)
        }
    };
    (@metric_label $(#[$attr:meta])*) => {
        $(#[$attr])*
        pub fn metric_label(self, label: &str) -> Self {
            self.configure(|options| options.set_metric_label(label))
        }
    };
    (@wait $(#[$attr:meta])*) => {
        $(#[$attr])*
        pub fn wait(self, wait: $crate::model::Wait) -> Self {
            self.configure(|options| options.polling = wait.backoff())
        }
    };
    (@prefer_writers $(#[$attr:meta])*) => {
        $(#[$attr])*
        pub fn prefer_writers(self) -> Self {
            self.configure(|options| options.preference = Some($crate::lock::Preference::Writers))
        }
    };
    (@prefer_readers $(#[$attr:meta])*) => {
        $(#[$attr])*
        pub fn prefer_readers(self) -> Self {
            self.configure(|options| options.preference = Some($crate::lock::Preference::Readers))
        }
    };
    (@owner $(#[$attr:meta])*) => {
        $(#[$attr])*
        pub fn owner(self, owner: &$crate::model::Owner) -> Self {
            self.configure(|options| options.owner = Some(owner.clone()))
        }
    };
    (@fenced $(#[$attr:meta])*) => {
        $(#[$attr])*
        pub fn fenced(self) -> Self {
            self.configure(|options| options.fenced = true)
        }
    };
    (@token_ttl $(#[$attr:meta])*) => {
        $(#[$attr])*
        pub fn token_ttl(self, ttl: std::time::Duration) -> Self {
            self.configure(|options| options.token_ttl = Some(ttl))
        }
    };
    (@keep_keys $(#[$attr:meta])*) => {
        $(#[$attr])*
        pub fn keep_keys(self) -> Self {
            self.configure(|options| (options.keeps_keys, options.token_ttl) = (true, None))
        }
    };
}

pub(crate) use setters;
