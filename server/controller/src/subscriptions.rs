//! Client metrics subscriptions (KIP-714) in the metadata: the command, its effect, and their stored form.
//!
//! Applying the command twice changes nothing more.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Command, Controller, Data, Error, outcome, proto};
use jangbu_base::config::kafka::Subscription;
use jangbu_boxed::boxed;

/// Subscriptions in a cluster. Every telemetry request is matched against all of them.
pub const SUBSCRIPTIONS_MAX: usize = 256;

/// The subscriptions by name.
pub type Subscriptions = BTreeMap<String, Arc<Subscription>>;

impl Data {
    /// The configs of a subscription; empty if it does not exist.
    pub fn subscription_configs(&self, name: &str) -> BTreeMap<String, String> {
        self.subscriptions.get(name).map(|found| found.configs().clone()).unwrap_or_default()
    }
}

impl Controller {
    /// Replaces the configs of a subscription if they still are `seen`. Empty `configs` delete it.
    ///
    /// # Errors
    /// [`Error::Stale`], [`Error::Exhausted`] at [`SUBSCRIPTIONS_MAX`], [`Error::Consensus`].
    #[boxed]
    pub async fn set_subscription(
        &self,
        name: String,
        seen: BTreeMap<String, String>,
        configs: BTreeMap<String, String>,
    ) -> Result<(), Error> {
        let subscription = Some(proto::Subscription { name, configs });
        let command = proto::SetSubscription { subscription, seen };
        self.submit(Command::SetSubscription(command)).await.map(|_| ())
    }
}

pub(super) fn apply(
    data: &mut Data,
    command: proto::SetSubscription,
) -> Result<(), outcome::Error> {
    let proto::Subscription { name, configs } = command.subscription.unwrap_or_default();
    let current = data.subscription_configs(&name);
    if current == configs {
        return Ok(());
    }
    if current != command.seen {
        return Err(outcome::Error::Stale);
    }
    if current.is_empty() && data.subscriptions.len() >= SUBSCRIPTIONS_MAX {
        return Err(outcome::Error::Exhausted);
    }
    let subscriptions = Arc::make_mut(&mut data.subscriptions);
    if configs.is_empty() {
        subscriptions.remove(&name);
    } else {
        subscriptions.insert(name, Arc::new(Subscription::stored(configs)));
    }
    Ok(())
}

/// The subscriptions as a checkpoint stores them.
pub(super) fn encode(subscriptions: &Subscriptions) -> Vec<proto::Subscription> {
    let stored = subscriptions.iter().map(|(name, subscription)| proto::Subscription {
        name: name.clone(),
        configs: subscription.configs().clone(),
    });
    stored.collect()
}

/// The inverse of [`encode`].
pub(super) fn decode(stored: Vec<proto::Subscription>) -> Subscriptions {
    stored.into_iter().map(|one| (one.name, Arc::new(Subscription::stored(one.configs)))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(data: &mut Data, name: &str, seen: &str, metrics: &str) -> Result<(), outcome::Error> {
        let configs = |value: &str| {
            let entry = ("metrics".to_owned(), value.to_owned());
            (!value.is_empty()).then_some(entry).into_iter().collect()
        };
        let subscription = proto::Subscription { name: name.to_owned(), configs: configs(metrics) };
        apply(
            data,
            proto::SetSubscription { subscription: Some(subscription), seen: configs(seen) },
        )
    }

    #[test]
    fn a_repeated_command_succeeds_and_a_conflicting_one_is_refused() {
        let mut data = Data::default();
        assert_eq!(set(&mut data, "s", "", "a"), Ok(()));
        assert_eq!(set(&mut data, "s", "", "a"), Ok(()));
        assert_eq!(set(&mut data, "s", "", "b"), Err(outcome::Error::Stale));
        assert_eq!(set(&mut data, "s", "a", ""), Ok(()));
        assert!(data.subscriptions.is_empty());
    }

    #[test]
    fn at_the_limit_subscriptions_can_be_changed_but_not_added() {
        let mut data = Data::default();
        for number in 0..SUBSCRIPTIONS_MAX {
            set(&mut data, &number.to_string(), "", "a").unwrap();
        }
        assert_eq!(set(&mut data, "more", "", "a"), Err(outcome::Error::Exhausted));
        assert_eq!(set(&mut data, "0", "a", "b"), Ok(()));
    }
}
