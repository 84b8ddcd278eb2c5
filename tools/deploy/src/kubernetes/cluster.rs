//! The operator's requests to the brokers. It uses the profile that it writes for the other commands in its pod.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use jangbu_cli::{Brokers as Flags, ClusterCommand, DrainArgs, MoveArgs};
use jangbu_client::{BrokerId, Client, ClusterHealth, Config};
use jangbu_connection::{clusters, connect};
use jangbu_terminal::explain::BadUsage;
use tokio::time::timeout;

use super::api::Api;
use super::plan::{Brokers, Member};
use super::secrets;
use super::workload::Workload;

const OBSERVE_TIMEOUT: Duration = Duration::from_secs(10);
/// After this long, the operator looks at the pods again. The reassignments continue meanwhile.
const MOVE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Cluster {
    profile: PathBuf,
    /// With the addresses that it was given. It is dropped after a failure, so that changed secrets are read again.
    client: Option<(String, Client)>,
}

impl Cluster {
    pub(super) fn new() -> anyhow::Result<Self> {
        let missing = BadUsage("JANGBU_CLUSTERS must name the file that this command may write");
        Ok(Self {
            profile: std::env::var_os("JANGBU_CLUSTERS").ok_or(missing)?.into(),
            client: None,
        })
    }

    pub(super) async fn observe(&mut self, api: &Api, set: &Workload) -> anyhow::Result<Brokers> {
        let observed = timeout(OBSERVE_TIMEOUT, self.brokers(api, set)).await;
        let observed = observed.context("the brokers did not respond").flatten();
        observed.inspect_err(|_| self.client = None)
    }

    async fn brokers(&mut self, api: &Api, set: &Workload) -> anyhow::Result<Brokers> {
        let hosts = addresses(set, "", ":9092");
        if self.client.as_ref().is_none_or(|(given, _)| *given != hosts) {
            self.write_profile(api, set).await?;
            self.client = Some((hosts, connect(&Flags::default()).await?));
        }
        let client = self.client()?;
        let all = client.describe_cluster_at_controller().await?.brokers;
        let suffix = format!(".{}:9092", set.domain);
        let ordinal = |address: &str| set.ordinal(address.strip_suffix(&suffix)?);
        let moving = client.moving().await?;
        let has_orphan = all.iter().any(|it| ordinal(&it.address) >= Some(set.ordinals().end));
        // An idle operator does not list the topics.
        let topics = match has_orphan || set.shrink_to.is_some() {
            true => Some(client.list_topics_at_controller().await?),
            false => None,
        };
        let members = all.iter().filter_map(|broker| {
            let is_empty = topics.as_ref().is_some_and(|topics| {
                let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
                !partitions.any(|partition| partition.replicas.contains(&broker.id))
                    && !moving.iter().any(|it| it.removing.contains(&broker.id))
            });
            let (id, is_drained) = (broker.id.0, is_empty && broker.draining);
            Some(Member {
                id,
                ordinal: ordinal(&broker.address)?,
                is_alive: broker.alive,
                is_drained,
                is_empty,
            })
        });
        Ok(Brokers { members: members.collect(), is_moving: !moving.is_empty() })
    }

    async fn write_profile(&self, api: &Api, set: &Workload) -> anyhow::Result<()> {
        let scheme = if set.settings.login.is_some() { "https://" } else { "http://" };
        let mut profile = format!(
            "default = \"pods\"\n\n[clusters.pods]\nbrokers = {:?}\nhttp = {:?}\nregistry = {:?}\n",
            addresses(set, "", ":9092"),
            addresses(set, scheme, ":9600"),
            addresses(set, scheme, ":9600/registry"),
        );
        if let Some(login) = &set.settings.login {
            let credentials = secrets::value(api, &login.secret, "bootstrap-user").await?;
            let (user, password) =
                credentials.split_once(':').context("bootstrap-user is not NAME:PASSWORD")?;
            let ca = secrets::value(api, &login.ca_secret, &login.ca_key).await?;
            replace(&self.profile.with_file_name("ca.pem"), &ca)?;
            replace(&self.profile.with_file_name("password"), password)?;
            profile +=
                &format!("tls_ca = \"ca.pem\"\nuser = {user:?}\npassword_file = \"password\"\n");
        }
        replace(&self.profile, &profile)
    }

    fn client(&self) -> anyhow::Result<&Client> {
        self.client.as_ref().map(|(_, client)| client).context("the brokers are unreachable")
    }

    /// As `jangbu cluster health --can-stop`.
    pub(super) async fn can_stop(&self, broker: i32, ignored: &[String]) -> anyhow::Result<()> {
        let cluster = clusters::meant(&Flags::default())?;
        let config = Config::for_brokers(&cluster.brokers).with_client_id("jangbu");
        let health = ClusterHealth::fetch_with(&config, &cluster.security()?).await?;
        let checks =
            health.checks_for_stopping(BrokerId(broker)).context("it is not registered")?;
        for check in checks.iter().filter(|check| !ignored.iter().any(|name| name == check.name)) {
            if let Some(finding) = check.findings.iter().find(|it| !it.status.is_healthy()) {
                bail!(
                    "{} (check {}; {})",
                    finding.reason,
                    check.name,
                    finding.partitions.join(", ")
                );
            }
        }
        Ok(())
    }

    /// Refuses a size that cannot hold every replica.
    pub(super) async fn check_size(&self, brokers: u32) -> anyhow::Result<()> {
        for topic in self.client()?.list_topics_at_controller().await? {
            let factor = topic.partitions.iter().map(|it| it.replicas.len()).min().unwrap_or(0);
            ensure!(
                factor <= brokers as usize,
                "topic {} has {factor} replicas, which do not fit on {}; lower that with `jangbu topic alter` first",
                topic.name,
                jangbu_terminal::output::plural(brokers, "broker")
            );
        }
        Ok(())
    }

    pub(super) async fn drain(&self, brokers: &[i32]) -> anyhow::Result<()> {
        let args = DrainArgs { ids: brokers.to_vec(), moves: MoveArgs::default(), cancel: false };
        run(&ClusterCommand::Drain(args)).await.map(drop)
    }

    pub(super) async fn remove(&self, broker: i32) -> anyhow::Result<()> {
        Ok(self.client()?.remove_broker(BrokerId(broker)).await?)
    }

    /// Returns whether it has finished.
    pub(super) async fn rebalance(&self) -> anyhow::Result<bool> {
        run(&ClusterCommand::Rebalance(MoveArgs::default())).await
    }
}

/// Returns false if the command is still moving partitions after [`MOVE_TIMEOUT`].
async fn run(command: &ClusterCommand) -> anyhow::Result<bool> {
    let running = timeout(MOVE_TIMEOUT, jangbu_admin::cluster::run(command, true));
    running.await.map_or(Ok(false), |result| result.map(|()| true))
}

fn addresses(set: &Workload, before: &str, after: &str) -> String {
    let address = |ordinal| format!("{before}{}-{ordinal}.{}{after}", set.name, set.domain);
    set.ordinals().map(address).collect::<Vec<_>>().join(",")
}

/// Atomically, and readable only by this user.
fn replace(path: &Path, text: &str) -> anyhow::Result<()> {
    let write = || {
        let mut file = tempfile::NamedTempFile::new_in(path.with_file_name("."))?;
        file.write_all(text.as_bytes())?;
        anyhow::Ok(file.persist(path)?)
    };
    write().map(drop).with_context(|| format!("cannot write {}", path.display()))
}
