//! One node: opens the engine, takes part in its cluster, listens, and ends in order.
//!
//! Start: ports and engine (`node/opened.rs`) → cluster (`cluster.rs`) → metadata group → partitions → clients. Stop:
//! listeners → connections (responding to what they have taken in) → partitions (checkpoints) → metadata → engine.

mod access;
mod cluster;
mod directory;
mod error;
mod fence;
mod listeners;
mod local;
mod memory;
#[cfg(not(feature = "parquet"))]
mod no_tables;
mod opened;
mod parts;
pub mod recover;
mod reported;
pub mod restore;
mod salvage;
mod security;
#[cfg(feature = "simulation")]
pub mod simulation;
mod store;
#[cfg(feature = "parquet")]
mod tables;
#[cfg(test)]
mod tests;
mod version;

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

#[cfg(feature = "simulation")]
pub use cluster::scale;
pub use error::Error;
use jangbu_backup::{Backups, topic_restore};
use jangbu_base::config::Config;
use jangbu_base::config::security::Protocol;
use jangbu_base::platform;
use jangbu_base::platform::net::TcpListener;
use jangbu_base::resources::admission::Admission;
use jangbu_base::resources::disk::Disk;
use jangbu_base::resources::metrics::Metrics;
use jangbu_base::resources::pool::Pool;
use jangbu_base::resources::responses::ResponseMemory;
use jangbu_base::security::Listener;
use jangbu_boxed::boxed;
use jangbu_broker::fetch_sessions::{FetchSessions, Limits};
use jangbu_broker::replicas::Replicas;
use jangbu_broker::tasks::{
    balance, compaction, compression, conflicts, health, housekeeping, idle, metadata_checkpoints,
    scrub, shared_files, tiering,
};
use jangbu_broker::{Broker, leadership};
use jangbu_controller::Controller;
use jangbu_coordinator::Coordinators;
use jangbu_http::status::Status;
use jangbu_http::v1;
use jangbu_kafka::dispatch::APIS;
use jangbu_kafka::starting::Starting;
use jangbu_kafka::{Services, listener};
use jangbu_links::Links;
use jangbu_replication::partition::RemoteReads;
pub use listeners::BoundListener;
pub use local::Local;
pub use memory::Memory;
#[cfg(not(feature = "parquet"))]
use no_tables as tables;
use opened::{Opened, Ports};

/// How long an idle payload validator thread keeps its compiled schemas.
const VALIDATOR_IDLE: Duration = Duration::from_secs(600);

/// How long it takes until the log says again which partitions have no leader.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause before waiting again. The wait for a replica that has stopped ends at once.
const LEADERS_RETRY: Duration = Duration::from_millis(20);
/// How long connections may take to send their responses at the end.
pub const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// How long leaderships may take to be handed over before that.
pub const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);
/// When the metadata group does not respond, what waits for it is tried again after this.
const LEVEL_RETRY: Duration = Duration::from_secs(1);
/// How often deferred replicas check whether they may start.
const BACKLOG_POLL: Duration = Duration::from_millis(5);

/// A running node.
#[derive(Debug)]
pub struct Node {
    broker: Arc<Broker>,
    tasks: TaskTracker,
    /// At least one.
    listeners: Vec<BoundListener>,
    http_addr: SocketAddr,
    registry_addr: Option<SocketAddr>,
    failed: CancellationToken,
    restart: CancellationToken,
    local: Local,
}

impl Node {
    /// Starts a node and returns it once it serves clients. A node of a cluster waits for the others as long as it takes,
    /// and responds on its HTTP port meanwhile.
    ///
    /// If `stop` resolves first, the node shuts down and the result is `None`. `stop` is first polled once the ports are
    /// bound and the store is open.
    ///
    /// # Errors
    /// [`Error`], each with what to do about it.
    pub async fn start(
        config: Config,
        stop: impl Future<Output = ()> + Send,
    ) -> Result<Option<Self>, Error> {
        let mut stop = std::pin::pin!(stop);
        loop {
            let restart = &mut false;
            let started = Self::open_and_serve(config.clone(), stop.as_mut(), restart).await;
            if !*restart {
                return started;
            }
        }
    }

    /// Checks `config` as a start does, and reads its certificates and secrets. Opens no port and writes no file.
    ///
    /// # Errors
    /// Those with which [`Node::start`] would refuse these settings.
    pub fn check(config: &Config) -> Result<(), Error> {
        validate(config)?;
        store::Configured::open(config)?;
        tables::Destinations::open(config)?;
        security::load(config).map(drop)
    }

    /// Sets `restart` if the start has failed for a reason that the next one resolves.
    #[boxed]
    async fn open_and_serve(
        config: Config,
        stop: std::pin::Pin<&mut (dyn Future<Output = ()> + Send)>,
        restart: &mut bool,
    ) -> Result<Option<Self>, Error> {
        validate(&config)?;
        let remote = store::Configured::open(&config)?;
        let destinations = tables::Destinations::open(&config)?;
        jangbu_broker::topics::factor::log_config_warning(&config);
        let (opened, ports) = Opened::open(config).await?;
        opened.status.proceed("its metadata to load and its replicas to start");
        opened
            .status
            .hold(opened.config.holds_readiness.then_some("the cluster file to be applied"));
        let started = tokio::select! {
            started = Self::serve(&opened, ports, remote) => started.map(Some),
            () = stop => Ok(None),
            () = opened.failed.cancelled() => {
                let disk = || Error::Start("disk failure; see the log for details".to_owned());
                Err(fence::error(&opened.cluster.peers).unwrap_or_else(disk))
            }
        };
        match &started {
            Ok(Some(node)) => tables::start(node, destinations, opened.sizes.tables),
            _ => opened.give_up().await,
        }
        *restart = started.is_err() && opened.cluster.restart.is_cancelled();
        started
    }

    async fn serve(
        opened: &Opened,
        ports: Ports,
        remote: store::Configured,
    ) -> Result<Self, Error> {
        let kafka = listen_while_starting(opened, ports.kafka);
        Self::spawn_repairs(opened, &ports.disk);
        remote.check(opened).await?;
        let controller = fence::guard(opened, opened.take_part()).await?;
        let mut recorder = access::Recorder::default();
        while let Err(error) = recorder.record(&controller, opened.status.security()).await {
            opened.retried(Err(error))?;
        }
        let cluster_id = controller.image().cluster_id.clone();
        let store = remote.attach(opened, &cluster_id).await?;
        let metrics = Arc::new(Metrics::new(APIS.iter().map(|api| api.key)));
        let replicas = Replicas::new(
            opened.engine.clone(),
            Arc::clone(&ports.disk),
            Arc::clone(&controller),
            Arc::clone(&metrics),
            opened.cluster.network.clone(),
            RemoteReads::new(store.clone(), opened.sizes.remote_cache),
            &opened.sizes,
        );
        let (cores, idle) = (platform::cores(), VALIDATOR_IDLE);
        let validators = Pool::new("validator", cores.max(2), |pool| pool.thread_keep_alive(idle));
        let broker = Arc::new(Broker {
            node: controller.broker(),
            admission: Admission::new(opened.sizes.requests),
            response_memory: ResponseMemory::new(opened.sizes.responses),
            spill: Default::default(),
            lost_nodes: Default::default(),
            metrics,
            telemetry: Default::default(),
            watermarks: Default::default(),
            config: opened.config.clone(),
            store,
            security: Arc::clone(opened.status.security()),
            views: opened.views.clone(),
            engine: opened.engine.clone(),
            controller: Arc::clone(&controller),
            replicas: Arc::new(replicas.map_err(|error| Error::Start(error.to_string()))?),
            supervisor: Arc::clone(opened.cluster.supervisor(&controller)),
            peers: opened.cluster.peers.clone(),
            in_sync: Default::default(),
            stalled: Default::default(),
            compaction: Default::default(),
            conflicts: conflicts::Store::open(opened.engine.directory()),
            scrub: Default::default(),
            backup: Default::default(),
            disk_slow: AtomicBool::new(false),
            isolated: AtomicBool::new(false),
            catch_up: Arc::clone(opened.cluster.network.throttle()),
            disk: ports.disk,
            sessions: FetchSessions::new(Limits::default()),
            recoding: Semaphore::new(cores),
            effort: Default::default(),
            validators: validators.map_err(|error| Error::Start(error.to_string()))?,
            surveys: Default::default(),
            sizer: Default::default(),
            load: Default::default(),
            balance: Default::default(),
            tables: Default::default(),
            quotas: jangbu_base::resources::quotas::Quotas::default(),
            departed: jangbu_panics::sync::Mutex::default(),
            clients: jangbu_panics::sync::Mutex::new(opened.draining.child_token()),
            stopping: AtomicBool::new(false),
            draining: opened.draining.clone(),
        });
        Self::start_replicas(opened, &broker).await?;
        opened.tasks.spawn(platform::task(recorder.run(Arc::clone(&broker))));
        Ok(Self::launch(broker, kafka, opened))
    }

    /// Starts the listeners and background tasks.
    fn launch(broker: Arc<Broker>, kafka: Vec<(Arc<Listener>, Starting)>, opened: &Opened) -> Self {
        let node = Self {
            local: Local::new(&broker, opened),
            broker,
            tasks: opened.tasks.clone(),
            listeners: opened.kafka.iter().map(listeners::Bound::describe).collect(),
            http_addr: opened.http_addr,
            registry_addr: opened.config.registry_listen,
            failed: opened.failed.clone(),
            restart: opened.cluster.restart.clone(),
        };
        node.spawn(kafka, opened);
        node.spawn_cluster(&node.broker.controller, opened);
        node
    }

    /// Starts the broker's replicas, and then lets clients and peers reach it.
    async fn start_replicas(opened: &Opened, broker: &Arc<Broker>) -> Result<(), Error> {
        let router = opened.cluster.network.router();
        router.set_budget(Arc::clone(&broker.disk), Arc::downgrade(broker));
        broker.supervisor.set_broker(broker);
        conflicts::fork::finish(broker).await.map_err(Error::Start)?;
        conflicts::displaced::finish(broker).await.map_err(Error::Start)?;
        broker.replicas.defer_starts();
        broker.replicas.reconcile().await.map_err(Error::Start)?;
        opened.status.set_broker(Arc::clone(broker));
        opened.cluster.set_broker(broker);
        jangbu_broker::ignored_configs::warn_of_stored(&broker.controller.image());
        jangbu_broker::client_quotas::warn_of_stored(&broker.controller.image().quotas);
        Ok(())
    }

    /// These start first, because any replica may need a repair in order to start.
    fn spawn_repairs(opened: &Opened, disk: &Arc<Disk>) {
        let Opened { tasks, cluster, draining, .. } = opened;
        tasks.spawn(platform::task(cluster.repair(disk).run(draining.clone())));
        tasks.spawn(platform::task(shared_files::run(cluster.repair(disk), draining.clone())));
    }

    fn spawn(&self, kafka: Vec<(Arc<Listener>, Starting)>, opened: &Opened) {
        let broker = &self.broker;
        let tasks = self.tasks.clone();
        let coordinators = Arc::new(Coordinators::new(broker, &opened.sizes));
        opened.status.set_coordinators(&coordinators);
        v1::spawn_tasks(broker, &coordinators, opened.status.services(), &tasks);
        let backups = Backups::start(broker, &coordinators, &tasks);
        opened.status.set_backups(&backups);
        let origin_examined = backups.origin_examined();
        let registry = Arc::new(jangbu_http::LinkRegistry(Arc::downgrade(&opened.status)));
        let links = Links::start(broker, &coordinators, registry, &tasks);
        opened.status.set_links(&links);
        let services =
            Arc::new(Services::new(Arc::clone(&coordinators), Arc::clone(&backups), links));
        local::open_port(&services, opened);
        listener::spawn(Arc::clone(broker), services, kafka, tasks, opened.has_peers);
        self.tasks
            .spawn(platform::task(topic_restore::run(backups, Arc::clone(&coordinators.groups))));
        let (doorbell, draining) = (broker.peers.doorbell().clone(), broker.draining.clone());
        self.tasks.spawn(platform::task(async move {
            draining.run_until_cancelled(doorbell.run()).await;
        }));
        self.tasks.spawn(platform::task(idle::run(Arc::clone(broker))));
        self.tasks.spawn(platform::task(metadata_checkpoints::run(Arc::clone(broker))));
        self.tasks.spawn(platform::task(tiering::run(Arc::clone(broker))));
        self.tasks.spawn(platform::task(housekeeping::run(Arc::clone(broker))));
        self.tasks.spawn(platform::task(compaction::background::run(Arc::clone(broker))));
        self.tasks.spawn(platform::task(compression::run(Arc::clone(broker))));
        self.tasks.spawn(platform::task(conflicts::run(Arc::clone(broker))));
        self.tasks.spawn(platform::task(scrub::run(Arc::clone(broker))));
        self.tasks.spawn(platform::task(health::run(Arc::clone(broker))));
        self.tasks.spawn(platform::task(async move { coordinators.run().await }));
        self.tasks.spawn(platform::task(keep_level(Arc::clone(broker), self.failed.clone())));
        let (broker, status) = (Arc::clone(broker), Arc::clone(&opened.status));
        status.proceed("partitions to elect their leaders");
        self.tasks.spawn(platform::task(async move {
            let reporting = async {
                // Whoever replaces volumes one at a time stops the next broker once this one is ready.
                origin_examined.cancelled().await;
                report_readiness(&broker, &status).await;
            };
            broker.draining.run_until_cancelled(reporting).await;
        }));
    }

    fn spawn_cluster(&self, controller: &Arc<Controller>, opened: &Opened) {
        let (cluster, draining) = (&opened.cluster, &opened.draining);
        let keeping = cluster::keep_addresses(
            Arc::clone(cluster),
            Arc::clone(controller),
            draining.clone(),
            self.failed.clone(),
        );
        self.tasks.spawn(platform::task(keeping));
        if opened.has_peers {
            let leading =
                cluster::lead(Arc::clone(cluster), Arc::clone(&self.broker), draining.clone());
            self.tasks.spawn(platform::task(leading));
            self.tasks.spawn(platform::task(balance::run(Arc::clone(&self.broker))));
            self.tasks.spawn(platform::task(salvage::release_quarantine(Arc::clone(&self.broker))));
        }
    }

    /// This node's id.
    #[must_use]
    pub fn id(&self) -> i32 {
        self.broker.id()
    }

    /// Where the first Kafka listener is bound; the port is the real one when 0 was asked for.
    #[must_use]
    pub fn kafka_addr(&self) -> SocketAddr {
        self.listeners[0].address
    }

    /// The Kafka listeners, in the order in which they were configured.
    #[must_use]
    pub fn listeners(&self) -> &[BoundListener] {
        &self.listeners
    }

    /// Waits until this node has applied every metadata change that was committed before the call. False without a quorum.
    #[boxed]
    pub async fn catch_up(&self) -> bool {
        self.broker.controller.linearize().await.is_ok()
    }

    /// Reads the certificates, keys and token signing keys again. A failure is logged, and leaves the previous ones in use.
    #[boxed]
    pub async fn reload(&self) {
        self.broker.security.reload().await;
    }

    /// Where the HTTP port listens.
    #[must_use]
    pub fn http_addr(&self) -> SocketAddr {
        self.http_addr
    }

    /// Where the port of [`Config::registry_listen`] listens.
    #[must_use]
    pub fn registry_addr(&self) -> Option<SocketAddr> {
        self.registry_addr
    }

    /// Resolves when the node must end: a write or sync has failed, or a partition cannot run.
    #[boxed]
    pub async fn failed(&self) {
        self.failed.cancelled().await;
    }

    /// Whether the node has failed because of corrupt data that its next start repairs, after [`Node::shutdown`].
    #[must_use]
    pub fn needs_salvage(&self) -> bool {
        jangbu_engine::inspect::awaits_salvage(&self.broker.config.data)
    }

    /// Whether the node has failed for a reason that its next start resolves, after [`Node::shutdown`]: corrupt data, a data
    /// directory that is an older copy, or metadata that conflicts with the controller's.
    #[must_use]
    pub fn needs_restart(&self) -> bool {
        self.restart.is_cancelled() || self.needs_salvage()
    }

    /// Hands over what it leads, stops taking requests, responds to what was taken in, stores checkpoints and closes the
    /// engine.
    #[boxed]
    pub async fn shutdown(self) {
        if !self.restart.is_cancelled() {
            leadership::hand_over(&self.broker, HAND_OVER_TIMEOUT).await;
        }
        let deadline = tokio::time::Instant::now() + DRAIN_TIMEOUT;
        self.broker.draining.cancel();
        self.tasks.close();
        if tokio::time::timeout_at(deadline, self.tasks.wait()).await.is_err() {
            jangbu_log::warn!("connections were still busy after {DRAIN_TIMEOUT:?}");
        }
        self.broker.replicas.shutdown().await;
        self.broker.controller.shutdown().await;
        self.broker.peers.withdraw();
        opened::close(self.broker.engine.clone()).await;
    }
}

fn validate(config: &Config) -> Result<(), Error> {
    config.validate()?;
    restore::marker::check(&config.data).map_err(Error::Start)?;
    config.validate_http().map_err(Error::Start)
}

/// Holds the Kafka ports during startup. Only those that need no TLS, SASL or ACLs serve health requests meanwhile.
fn listen_while_starting(
    opened: &Opened,
    sockets: Vec<TcpListener>,
) -> Vec<(Arc<Listener>, Starting)> {
    let authorizes = opened.status.security().config.authorize;
    let mut ports = Vec::new();
    for ((bound, view), socket) in opened.kafka.iter().zip(opened.views.clone()).zip(sockets) {
        let cluster = Arc::clone(&opened.cluster);
        let survey = move || Arc::clone(&cluster).survey_while_starting(view.clone());
        let is_open = bound.listener.protocol == Protocol::Plaintext && !authorizes;
        let survey = is_open.then_some(survey);
        let port = Starting::listen(socket, survey, &opened.tasks, &opened.draining);
        ports.push((Arc::clone(&bound.listener), port));
    }
    ports
}

/// The node is ready once each of its partitions has had a leader. That does not wait for a deferred replica whose leader is elsewhere.
async fn report_readiness(broker: &Broker, status: &Status) {
    let (replicas, has_deferred) = (&broker.replicas, broker.replicas.has_deferred());
    replicas.wait_for_deferred(&|id| broker.is_led_elsewhere(id)).await;
    while !replicas.wait_for_leaders(LEADERS_TIMEOUT).await {
        status.wait_for("partitions to elect their leaders".to_owned());
        tokio::time::sleep(LEADERS_RETRY).await;
    }
    if has_deferred {
        status.ready();
        replicas.wait_for_deferred(&|_| false).await;
        while !replicas.wait_for_leaders(LEADERS_TIMEOUT).await {
            tokio::time::sleep(LEADERS_RETRY).await;
        }
    }
    status.set_all_replicas_started();
    status.ready();
}

/// Starts and stops partitions whenever the metadata changes.
async fn keep_level(broker: Arc<Broker>, failed: CancellationToken) {
    let mut changes = broker.controller.changes();
    loop {
        changes.mark_unchanged();
        // More idle replicas would only lengthen the queue of elections.
        let is_backlogged = broker.supervisor.is_backlogged();
        broker.replicas.hold_idle(is_backlogged);
        let done = match broker.replicas.reconcile().await {
            Ok(done) => done,
            Err(_) if broker.draining.is_cancelled() => return,
            Err(error) => {
                jangbu_log::error!(%error, "unrecoverable error; exiting");
                failed.cancel();
                return;
            }
        };
        if broker.replicas.has_deferred() && !broker.draining.is_cancelled() {
            if is_backlogged {
                tokio::time::sleep(BACKLOG_POLL).await;
            }
            continue;
        }
        tokio::select! {
            () = broker.draining.cancelled() => return,
            changed = changes.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(LEVEL_RETRY), if !done => {}
        }
    }
}
