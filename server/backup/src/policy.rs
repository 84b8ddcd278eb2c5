//! Keeps the backup's policy in the metadata: its first value, a change of all flags, and `jangbu backup configure`.
//!
//! Invariants:
//! - A node uses only the store of its own flags. Whoever can change the metadata cannot make it send its keys elsewhere.
//! - One node's flags change nothing.
//!
//! Not here: when a shorter window takes effect (`server/remote/src/expiry.rs`).

use jangbu_base::config::Config;
use jangbu_base::protocol::proto::admin::PolicyChange;
use jangbu_base::protocol::proto::backup::Description;
use jangbu_base::protocol::proto::metadata::BackupPolicy;
use jangbu_broker::backup::policy::{self, address, is_same_store};
use jangbu_broker::topics::{self, Refusal};
use jangbu_remote::catalog::Catalog;
use jangbu_remote::proto::Window;
use jangbu_remote::{Store, expiry};
use kafka_protocol::ResponseError;

use crate::Backups;
use crate::rounds::Failure;

/// The policy, and the window that the flags have last given.
type Stored = (Option<BackupPolicy>, Option<Window>);

/// What the nodes that respond say of themselves.
pub(crate) struct Survey {
    pub(crate) nodes: Vec<Description>,
    /// Whether these are all brokers.
    pub(crate) is_complete: bool,
}

impl Survey {
    /// The value that the flags of all brokers give.
    fn unanimous<T: PartialEq>(&self, field: impl Fn(&BackupPolicy) -> T) -> Option<T> {
        let mut values = self.nodes.iter().map(|node| node.flags.as_ref().map(&field));
        let first = values.next()??;
        (self.is_complete && values.all(|value| value.as_ref() == Some(&first))).then_some(first)
    }

    /// What `stored` becomes, now that the store of `own` has accepted a round.
    ///
    /// A restored cluster keeps the `inherited` window, unless its flags name one that is neither the original's nor the default.
    fn derive(
        &self,
        own: &BackupPolicy,
        (policy, given): Stored,
        inherited: Option<Window>,
    ) -> Stored {
        let mut policy = policy.unwrap_or_else(|| BackupPolicy { window: None, ..own.clone() });
        if is_same_store(&policy, own) || self.unanimous(address).is_some() {
            (policy.store, policy.endpoint) = (own.store.clone(), own.endpoint.clone());
        }
        let windows = self.nodes.iter().filter_map(|node| node.flags.as_ref()?.window);
        let longest = windows.fold(own.window.unwrap_or_default(), expiry::union);
        let (mut window, mut given) =
            (policy.window.or(inherited).unwrap_or(longest), given.unwrap_or(longest));
        let defaults = Config::default();
        let mut default = Window {
            retention_ms: defaults.backup_retention_ms,
            hourly_ms: defaults.backup_keep_hourly_ms,
        };
        let fields: [fn(&mut Window) -> &mut u64; 2] =
            [|window| &mut window.retention_ms, |window| &mut window.hourly_ms];
        for field in fields {
            let agreed = self.unanimous(|flags| *field(&mut flags.window.unwrap_or_default()));
            if let Some(ms) = agreed.filter(|ms| ms != field(&mut given)) {
                *field(&mut given) = ms;
                if inherited.is_none() || ms != *field(&mut default) {
                    *field(&mut window) = ms;
                }
            }
        }
        (Some(BackupPolicy { window: Some(window), ..policy }), Some(given))
    }
}

impl Backups {
    fn stored_policy(&self) -> Stored {
        let image = self.broker.controller.image();
        (image.backup.policy.clone(), image.backup.flags)
    }

    /// On the controller, after a commit: stores the first policy, or adopts flags that all brokers have changed.
    pub(crate) async fn settle_policy(&self) -> Result<(), jangbu_controller::Error> {
        let (controller, stored) = (&self.broker.controller, self.stored_policy());
        let Some(own) = policy::flags(&self.broker) else { return Ok(()) };
        let inherited = controller.image().backup.inherited;
        let may_change = match &stored {
            (Some(policy), given @ Some(_)) if inherited.is_none() => {
                let differs = address(policy) != address(&own) || *given != own.window;
                differs && controller.image().brokers.values().all(|broker| !broker.dead)
            }
            _ => true,
        };
        if !may_change {
            return Ok(());
        }
        let survey = self.survey().await;
        if inherited.is_some() && survey.unanimous(|flags| flags.window).is_none() {
            // The flags of a broker that starts later would count as a change.
            return Ok(());
        }
        let (policy, given) = survey.derive(&own, stored.clone(), inherited);
        if (&policy, given) != (&stored.0, stored.1) {
            controller.set_backup_policy(stored.0, policy, given).await?;
            let Window { retention_ms, hourly_ms } = policy::window(&self.broker);
            jangbu_log::info!(retention_ms, hourly_ms, "took the backup policy from the flags");
        }
        Ok(())
    }

    /// Refuses a store that is not the cluster's. `known` is the newest manifest that the cluster has written.
    pub(crate) async fn check_store(
        &self,
        catalog: &Catalog,
        known: u64,
        survey: &Survey,
    ) -> Result<(), Failure> {
        let own = policy::flags(&self.broker).unwrap_or_default();
        let is_current = catalog.is_stored() && catalog.sequence() >= known;
        match self.stored_policy().0 {
            _ if is_current => Ok(()),
            Some(policy) if is_same_store(&policy, &own) => Ok(()),
            Some(policy) if survey.unanimous(address).is_none() => Err(Failure::Lasting(format!(
                "node {} has the object store {}, but the cluster's is {}; all nodes must share one",
                self.broker.id(),
                address(&own),
                address(&policy)
            ))),
            // An older state of the same store.
            None if catalog.writer().is_some() => Ok(()),
            policy => check_tiered(catalog.store(), survey, policy.as_ref()).await,
        }
    }

    /// Applies `change` to the policy.
    pub(crate) async fn configure(&self, change: &PolicyChange) -> Result<(), Refusal> {
        topics::catch_up(&self.broker).await;
        let (seen, given) = self.stored_policy();
        let changed =
            if change.turns_off { self.turned_off() } else { self.changed(change, &seen, given) };
        let invalid = |message| Refusal::new(ResponseError::InvalidConfig, message);
        let (policy, given) = changed.map_err(invalid)?;
        Ok(self.broker.controller.set_backup_policy(seen, policy, given).await?)
    }

    fn turned_off(&self) -> Result<Stored, String> {
        if self.broker.store.is_some() {
            return Err("first restart every broker without --object-store".to_owned());
        }
        let image = self.broker.controller.image();
        let is_remote =
            |id| self.broker.replicas.get(id).is_some_and(|one| one.has_remote_records());
        let tiered = image.topics().find(|topic| {
            topic.extra.tiering.enabled && image.backup.policy.is_some()
                || topic.partitions.iter().any(|placed| is_remote(placed.group))
        });
        tiered.map_or(Ok((None, None)), |topic| {
            Err(format!("topic '{}' is tiered, and needs the object store", topic.name))
        })
    }

    fn changed(
        &self,
        change: &PolicyChange,
        seen: &Option<BackupPolicy>,
        given: Option<Window>,
    ) -> Result<Stored, String> {
        let own = policy::flags(&self.broker).ok_or_else(|| crate::no_store(self.broker.id()))?;
        let mut config = self.broker.config.clone();
        let mut policy = seen.clone().unwrap_or_else(|| own.clone());
        if let Some(url) = &change.store {
            let names_own = |own: &str| own.trim_end_matches('/') == url.trim_end_matches('/');
            if !config.object_store.as_deref().is_some_and(names_own) && !names_own(&own.store) {
                return Err("first restart every broker with that --object-store".to_owned());
            }
            (policy.store, policy.endpoint) = (own.store, own.endpoint);
        }
        let old = policy::window(&self.broker);
        config.backup_retention_ms = change.retention_ms.unwrap_or(old.retention_ms);
        config.backup_keep_hourly_ms = change.hourly_ms.unwrap_or(old.hourly_ms);
        config.validate_object_store().map_err(|error| error.to_string())?;
        let (retention_ms, hourly_ms) = (config.backup_retention_ms, config.backup_keep_hourly_ms);
        policy.window = Some(Window { retention_ms, hourly_ms });
        Ok((
            Some(policy),
            given
                .filter(|_| seen.as_ref().is_some_and(|seen| seen.window.is_some()))
                .or(own.window),
        ))
    }
}

/// A backup can start over in another store, but tiering there would split a log between the two.
async fn check_tiered(
    store: &Store,
    survey: &Survey,
    policy: Option<&BackupPolicy>,
) -> Result<(), Failure> {
    for name in survey.nodes.iter().filter_map(|node| node.tiered_object.as_ref()) {
        match store.size(name).await {
            Err(error) if error.is_damage() => {
                let (url, old) =
                    (store.url(), policy.map_or("the previous store".to_owned(), address));
                return Err(Failure::Lasting(format!(
                    "{url} lacks the tiered records; start the brokers with {old}, or copy its objects. \
                     If it is lost, run `jangbu backup configure --object-store {url}`"
                )));
            }
            found => found?,
        };
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(store: &str, retention_ms: u64) -> BackupPolicy {
        let window = Some(Window { retention_ms, hourly_ms: 0 });
        BackupPolicy { store: store.to_owned(), endpoint: Some(String::new()), window }
    }

    fn derive(nodes: &[(&str, u64)], is_complete: bool, stored: &Stored) -> Stored {
        let describe = |(store, ms): &(&str, u64)| Description {
            flags: Some(flags(store, *ms)),
            ..Description::default()
        };
        let survey = Survey { nodes: nodes.iter().map(describe).collect(), is_complete };
        survey.derive(&flags(nodes[0].0, nodes[0].1), stored.clone(), None)
    }

    #[test]
    fn the_longest_window_comes_first_and_only_the_flags_of_all_brokers_change_it() {
        let first = derive(&[("a", 1), ("a", 9)], true, &(None, None));
        assert_eq!(first.0, Some(flags("a", 9)));
        assert_eq!(derive(&[("b", 1), ("a", 9)], true, &first), first);
        assert_eq!(derive(&[("b", 1), ("b", 1)], false, &first), first);
        assert_eq!(derive(&[("b", 1), ("b", 1)], true, &first).0, Some(flags("b", 1)));
    }

    #[test]
    fn a_restored_cluster_keeps_the_window_unless_its_flags_name_a_new_one() {
        let default = Config::default().backup_retention_ms;
        for (own, expected) in [(7, 365), (default, 365), (30, 30)] {
            let own = flags("new", own);
            let survey = Survey {
                nodes: vec![Description { flags: Some(own.clone()), ..Description::default() }],
                is_complete: true,
            };
            let stored = survey.derive(&own, (None, flags("", 7).window), flags("", 365).window);
            assert_eq!(
                stored.0.as_ref().map(|it| (&*it.store, it.window.unwrap().retention_ms)),
                Some(("new", expected))
            );
            assert_eq!(survey.derive(&own, stored.clone(), None), stored);
        }
    }

    #[test]
    fn unchanged_flags_do_not_undo_a_command() {
        let configured = (Some(flags("a", 30)), flags("a", 7).window);
        assert_eq!(derive(&[("a", 7), ("a", 7)], true, &configured), configured);
        assert_eq!(derive(&[("a", 8), ("a", 8)], true, &configured).0, Some(flags("a", 8)));
    }
}
