//! A node whose ports are bound and whose engine is open, on its way to serving.
//!
//! A node of a cluster may be on its way for as long as the others are missing. It serves `/healthz` and `/readyz`
//! meanwhile, and whoever stops it stops it in order.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use jangbu_engine::{Engine, inspect};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::listeners::{self, Bound};
use super::parts::{self, bind, host_port, peer_address};
use super::{access, fence, reported, security, version};
use crate::node::cluster::{
    Cluster, Directory, Own, PeerService, Rebuilder, Standing, new_cluster_id,
};
use crate::node::error::Error;
use jangbu_base::config::Config;
use jangbu_base::config::memory::Sizes;
use jangbu_base::platform::net::TcpListener;
use jangbu_base::platform::{self, spawn_blocking};
use jangbu_base::resources::disk::Disk;
use jangbu_broker::endpoints::ListenerView;
use jangbu_controller::replica_id;
use jangbu_controller::{Broker as Address, Controller, Endpoint, Holder};
use jangbu_http::status::Status;
use jangbu_replication::consensus;
use jangbu_replication::peer;

/// How long the metadata group of a cluster of one may take to elect its leader.
const METADATA_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a node that waits for others looks who is missing.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The parts that are there before the node is part of its cluster.
#[derive(Debug)]
pub(super) struct Opened {
    pub(super) config: Config,
    pub(super) sizes: Sizes,
    pub(super) engine: Engine,
    pub(super) cluster: Arc<Cluster>,
    /// What the data directory says the node is already.
    pub(super) standing: Option<Standing>,
    pub(super) status: Arc<Status>,
    /// The Kafka listeners; at least one.
    pub(super) kafka: Vec<Bound>,
    /// One for each of them.
    pub(super) views: Vec<ListenerView>,
    pub(super) http_addr: SocketAddr,
    /// Whether other nodes can connect.
    pub(super) has_peers: bool,
    pub(super) tasks: TaskTracker,
    pub(super) draining: CancellationToken,
    pub(super) failed: CancellationToken,
}

/// What becomes part of the node once it serves.
#[derive(Debug)]
pub(super) struct Ports {
    /// In the order of [`Opened::kafka`].
    pub(super) kafka: Vec<TcpListener>,
    pub(super) disk: Arc<Disk>,
}

impl Opened {
    /// Binds the ports, opens the engine and responds to HTTP and other nodes.
    pub(super) async fn open(mut config: Config) -> Result<(Self, Ports), Error> {
        let (security, configs) = security::load(&config)?;
        let (registry, registry_addr) = match config.registry_listen {
            Some(address) => Some(bind(address, "--registry-listen").await?),
            None => None,
        }
        .unzip();
        config.registry_listen = registry_addr;
        let status = Arc::new(Status::new(security, config.clone()));
        let (bound, kafka) = listeners::bind(&configs).await?;
        let (http, http_addr) = bind(config.http, "--http").await?;
        let names = host_names(&config, &bound)?;
        let (tasks, draining) = (TaskTracker::new(), CancellationToken::new());
        let abandoned = draining.clone().drop_guard();
        // Before the engine opens, so that a liveness probe does not end a long salvage.
        tasks.spawn(platform::task(jangbu_http::run(
            Arc::clone(&status),
            http,
            registry,
            names,
            Sizes::of(&config).requests,
            draining.clone(),
        )));
        let opening = async {
            let (sizes, failed) = (Sizes::of(&config), CancellationToken::new());
            sizes.log();
            status.security().tls_buffers.add_permits(sizes.tls);
            let options = parts::engine_options(&config, &sizes)?;
            if config.hold_version {
                version::check_held(&config.data).await?;
            }
            let engine = parts::open_engine(&config, options, failed.clone()).await?;
            engine.set_read_cache_limit(sizes.read_cache);
            engine.set_tail_cache_loan(sizes.cache_loan);
            let disk = Arc::new(parts::open_disk(&config, &sizes, engine.clone()));
            let (closing, running) = (engine.clone(), (tasks.clone(), draining, failed));
            let opened =
                Self::with_engine(config, sizes, engine, (bound, http_addr), status, running).await;
            if opened.is_err() {
                close(closing).await;
            }
            opened.map(|opened| (opened, disk))
        };
        match opening.await {
            Ok((opened, disk)) => {
                tasks.spawn(platform::task(Arc::clone(&disk).watch(abandoned.disarm())));
                Ok((opened, Ports { kafka, disk }))
            }
            Err(error) => {
                drop(abandoned);
                tasks.close();
                // The port is free at once; only connections can take longer.
                let _ = tokio::time::timeout(super::DRAIN_TIMEOUT, tasks.wait()).await;
                Err(error)
            }
        }
    }

    async fn with_engine(
        config: Config,
        sizes: Sizes,
        engine: Engine,
        (kafka, http_addr): (Vec<Bound>, SocketAddr),
        status: Arc<Status>,
        (tasks, draining, failed): (TaskTracker, CancellationToken, CancellationToken),
    ) -> Result<Self, Error> {
        let views = ListenerView::of(&endpoints(&kafka));
        let directory = Directory::open(engine.clone())?;
        fence::check(&engine, &directory)?;
        let role = config.role()?;
        let node = directory.node_of(&config, &role)?;
        let kafka_ip = (!kafka[0].is_on_all_interfaces).then(|| kafka[0].address.ip());
        let (listener, listening) =
            parts::bind_peers(&config, &role, node, kafka_ip).await?.unzip();
        let own = Own {
            node,
            kafka: host_port(&primary(&views)),
            peer: peer_address(&config, &role, node, listening),
            rack: config.rack.clone(),
            holds_version: config.hold_version,
        };
        let (cluster, standing) = Cluster::open(&config, directory, own, Arc::clone(&status))?;
        let cluster = Arc::new(cluster);
        tasks.spawn(platform::task(Arc::clone(status.security()).watch(draining.clone())));
        let fence =
            fence::watch(engine.clone(), Arc::clone(&cluster), draining.clone(), failed.clone());
        tasks.spawn(platform::task(fence));
        tasks.spawn(platform::task(Arc::clone(&cluster).record_progress(draining.clone())));
        let has_peers = listener.is_some();
        if let Some(listener) = listener {
            let service = Arc::new(PeerService(Arc::clone(&cluster)));
            let peers = cluster.peers.clone();
            tasks.spawn(platform::task(peer::serve(listener, peers, service, draining.clone())));
        }
        Ok(Self {
            config,
            sizes,
            engine,
            cluster,
            standing,
            status,
            kafka,
            views,
            http_addr,
            has_peers,
            tasks,
            draining,
            failed,
        })
    }

    /// Becomes part of the cluster and returns once the metadata is here and knows this node.
    pub(super) async fn take_part(&self) -> Result<Arc<Controller>, Error> {
        let mut standing = match &self.standing {
            Some(standing) => standing.clone(),
            None => self.cluster.settle().await?,
        };
        self.cluster.take_part(&standing);
        let mut address = self.address(standing.node);
        let controller = self.start_controller(&standing, &address).await?;
        let _discovery = self.cluster.discover(&controller);
        self.wait_for_metadata(&controller, &standing).await?;
        let found = self.agree_on_cluster(&controller, &standing).await?;
        if standing.cluster_id.is_empty() {
            self.cluster.directory.set_cluster_id(&found)?;
            standing.cluster_id = found;
            self.cluster.take_part(&standing);
        }
        version::check_supported(&controller)?;
        version::upgrade(self, &controller).await?;
        access::check(&self.config, &controller)?;
        if self.cluster.nodes().len() < 2
            && let Some(known) =
                controller.image().brokers.get(&standing.node).map(|known| known.directory)
            && self.cluster.directory.restore_id(known)?
        {
            address.directory = known;
        }
        self.register(&controller, &address).await?;
        if controller.leads() && self.cluster.nodes().len() < 2 {
            self.retried(controller.raise_version().await)?;
        }
        self.cluster.renew(&controller).await?;
        let security = self.status.security();
        while let Err(error) = security::store_bootstrap_user(&controller, security).await {
            self.retried(Err(error))?;
        }
        Ok(controller)
    }

    /// What the metadata is to know of this node.
    pub(super) fn address(&self, id: i32) -> Address {
        let (host, port) = primary(&self.views);
        let own = self.cluster.own();
        Address {
            id,
            host,
            port,
            rack: own.rack.clone(),
            peer: own.peer.clone(),
            directory: self.cluster.directory.id,
            listeners: endpoints(&self.kafka),
            ..Address::default()
        }
    }

    async fn start_controller(
        &self,
        standing: &Standing,
        address: &Address,
    ) -> Result<Arc<Controller>, Error> {
        let mut started =
            reported::broker_values(&self.config, &self.kafka, self.http_addr, address);
        if self.config.object_store.is_some() {
            started.set("remote.log.storage.system.enable", "true").expect("a boolean config");
        }
        if !self.config.delete_topic_enable {
            started.set("delete.topic.enable", "false").expect("a boolean config");
        }
        for (name, value) in &self.config.broker_configs {
            started.set(name, value.as_str()).map_err(|error| Error::Start(error.to_string()))?;
        }
        let holder = Holder {
            broker: standing.node,
            started,
            rules: Arc::clone(&self.status.security().rules),
        };
        let rebuilder = Rebuilder { cluster: Arc::clone(&self.cluster), holder };
        let controller = Arc::new(rebuilder.start().await?);
        self.cluster.set_controller(Arc::clone(&controller));
        self.tasks.spawn(platform::task(
            Arc::clone(self.cluster.supervisor(&controller)).run(self.draining.clone()),
        ));
        version::check_supported(&controller)?;
        self.cluster.peers.require_version(controller.image().metadata_version);
        // A rebuilt replica is empty too, but its group exists.
        if !standing.voters.is_empty() && controller.replica().epoch() == 0 {
            let voters: Vec<_> = standing.voters.iter().map(|id| replica_id(*id)).collect();
            controller.bootstrap(&voters).await.map_err(|e| Error::Start(e.to_string()))?;
        }
        if self.has_peers {
            let (draining, failed) = (self.draining.clone(), self.failed.clone());
            self.tasks.spawn(platform::task(rebuilder.watch(
                Arc::clone(&controller),
                draining,
                failed,
            )));
        }
        Ok(controller)
    }

    /// Waits until this node has all metadata there was when it started: a cluster of one half a minute, others as long
    /// as it takes.
    async fn wait_for_metadata(
        &self,
        controller: &Controller,
        standing: &Standing,
    ) -> Result<(), Error> {
        if standing.nodes.len() < 2 && standing.voters == [standing.node] {
            if controller.wait_for_leader(METADATA_TIMEOUT).await {
                return Ok(());
            }
            let text = format!("the metadata quorum has no leader after {METADATA_TIMEOUT:?}");
            return Err(Error::Start(text));
        }
        loop {
            let advice = version::advice(self, controller)?;
            if controller.wait_for_leader(LOOK_EVERY).await {
                match controller.linearize().await {
                    Ok(()) => return Ok(()),
                    Err(consensus::Error::Stopped) => return Err(stopped()),
                    Err(_) => {}
                }
            }
            // It does not exit on the word of one peer, whose metadata may be out of date.
            let removed = self.cluster.is_removed.load(Ordering::Relaxed);
            let removed = removed.then(|| Error::Removed { node: standing.node }.to_string());
            let missing = removed
                .or_else(|| controller.lost_majority())
                .map_or_else(|| self.cluster.missing(), |advice| format!("an operator: {advice}"));
            let awaited = match missing.as_str() {
                "" => "the metadata quorum to elect a leader",
                missing => missing,
            };
            self.status.wait_for(match advice {
                Some(advice) => format!("{awaited}; {advice}"),
                None => awaited.to_owned(),
            });
            // Nothing above waits while the replica is stopped for a rebuild.
            tokio::time::sleep(LOOK_EVERY / 100).await;
        }
    }

    /// The cluster's id by its metadata; a new one is recorded there.
    async fn agree_on_cluster(
        &self,
        controller: &Controller,
        standing: &Standing,
    ) -> Result<String, Error> {
        let known = || controller.image().cluster_id.clone();
        while known().is_empty() {
            let id = match standing.cluster_id.as_str() {
                "" => new_cluster_id(),
                id => id.to_owned(),
            };
            let last = self.cluster.nodes().into_keys().max().unwrap_or(0).max(standing.node);
            self.retried(controller.init_cluster(id, last).await)?;
        }
        let found = known();
        if !standing.cluster_id.is_empty() && peer::lineage::base(&standing.cluster_id) != found {
            return Err(Error::OtherCluster { stored: standing.cluster_id.clone(), found });
        }
        Ok(found)
    }

    /// Makes the metadata know where this node is, if it does not.
    async fn register(&self, controller: &Controller, address: &Address) -> Result<(), Error> {
        while !is_registered(controller, address) {
            let registered = controller.register_broker(address).await;
            match &registered {
                Err(jangbu_controller::Error::OtherDirectory) => {
                    return Err(Error::OtherDirectory { node: address.id });
                }
                Err(jangbu_controller::Error::UnknownBroker) => {
                    return Err(Error::Removed { node: address.id });
                }
                _ => self.retried(registered.map(|_| ()))?,
            }
        }
        Ok(())
    }

    /// A command of the start that found no leader is given again.
    pub(super) fn retried(
        &self,
        result: Result<(), jangbu_controller::Error>,
    ) -> Result<(), Error> {
        match result {
            Ok(()) => Ok(()),
            Err(jangbu_controller::Error::Consensus(consensus::Error::Stopped)) => Err(stopped()),
            Err(jangbu_controller::Error::Consensus(_)) => {
                self.status.wait_for("the metadata quorum to elect a leader".to_owned());
                Ok(())
            }
            Err(error) => Err(Error::Start(error.to_string())),
        }
    }

    /// Ends a start that came to nothing.
    pub(super) async fn give_up(&self) {
        self.draining.cancel();
        self.tasks.close();
        if tokio::time::timeout(super::DRAIN_TIMEOUT, self.tasks.wait()).await.is_err() {
            jangbu_log::warn!("connections were still busy after {:?}", super::DRAIN_TIMEOUT);
        }
        if let Ok(broker) = self.cluster.broker() {
            broker.replicas.shutdown().await;
        }
        if let Some(controller) = self.cluster.controller() {
            controller.shutdown().await;
        }
        self.cluster.peers.withdraw();
        close(self.engine.clone()).await;
    }
}

/// Whether the metadata has `own`.
fn is_registered(controller: &Controller, own: &Address) -> bool {
    let is_own = |known: &Address| *known == Address { draining: known.draining, ..own.clone() };
    controller.image().brokers.get(&own.id).is_some_and(is_own)
}

/// The names under which clients and other nodes reach this node.
fn host_names(config: &Config, kafka: &[Bound]) -> Result<Vec<String>, Error> {
    let stored = inspect::identity_value(&config.data, "node.id")
        .and_then(|id| String::from_utf8(id).ok()?.parse().ok());
    let listed = config.role()?.nodes().remove(&config.node.or(stored).unwrap_or(1));
    let hosts = kafka.iter().map(|bound| bound.advertised.host.clone());
    Ok(hosts.chain(config.peer_advertise.clone().or(listed)).collect())
}

fn endpoints(kafka: &[Bound]) -> Vec<Endpoint> {
    kafka.iter().map(|bound| bound.advertised.clone()).collect()
}

/// The host and port of the primary listener.
fn primary(views: &[ListenerView]) -> (String, u16) {
    let view = views.iter().find(|view| view.is_primary).expect("a node has a listener");
    (view.own.host.clone(), view.own.port)
}

fn stopped() -> Error {
    Error::Start("the metadata quorum replica has stopped; see the log for details".to_owned())
}

/// Flushes and closes the engine.
pub(super) async fn close(engine: Engine) {
    let closing = move || {
        if let Err(error) = engine.flush() {
            jangbu_log::warn!(%error, "failed to flush the storage engine; the next startup will take longer");
        }
        engine.close()
    };
    match spawn_blocking(closing).await {
        Ok(Ok(())) => jangbu_log::info!("stopped"),
        Ok(Err(error)) => jangbu_log::error!(%error, "the storage engine did not close cleanly"),
        Err(error) => jangbu_log::error!(%error, "failed to close the storage engine"),
    }
}
