//! Metadata changes take effect once. One client creates or deletes a resource through one node, while another watches
//! through other nodes and reverts the change as soon as it sees it.
//!
//! No request is resent, so only a broker's own retry can apply a change twice.

mod resource;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use tokio::time::timeout;

use self::resource::{CONFIGS, CONFIGURED_TOPIC, Resource, State};
use super::actor::Actor;
use super::run::Run;
use super::topics;
use crate::client::{Client, Route, Trail};
use crate::context::{Hint, NodeInfo, Phase};
use crate::oracle::Checked;
use crate::oracle::register::Register;

/// Short, so that a watcher tries several nodes before a broker retries.
const WATCH_TIMEOUT: Duration = Duration::from_millis(1500);

struct Subject {
    run: Rc<Run>,
    resource: Resource,
    history: RefCell<Register<State>>,
    /// The result of the last read.
    state: Cell<State>,
}

pub(super) async fn start(run: &Rc<Run>) -> Checked {
    run.spawn(churn(Rc::clone(run), (0..).map(|number| Resource::Acl(format!("acl{number}")))));
    if run.chance(60) {
        run.spawn(churn(
            Rc::clone(run),
            (0..).map(|number| Resource::Topic(format!("churn{number}"))),
        ));
    }
    // Not a random draw, which would change the histories of the older seeds in `seeds.txt`.
    if run.context.seed >= 2000 && run.context.seed % 2 == 1 {
        let addresses = (1..=u16::MAX).map(|number| format!("2001:db8::{number:x}"));
        run.spawn(churn(Rc::clone(run), addresses.map(Resource::Quota)));
    }
    if run.chance(40) {
        topics::create(run, topics::placed(run, CONFIGURED_TOPIC, 1)).await;
        run.spawn(churn(Rc::clone(run), CONFIGS.into_iter().map(Resource::Config)));
    }
    Ok(())
}

async fn churn(run: Rc<Run>, resources: impl Iterator<Item = Resource>) -> Checked {
    run.until(|phase| *phase != Phase::Setup).await;
    for resource in resources.take_while(|_| run.phase() == Phase::Faults) {
        let history =
            Register::new("safety/metadata-once", resource.to_string(), State::Absent).into();
        let subject =
            Subject { run: Rc::clone(&run), resource, history, state: State::Absent.into() };
        // A change in doubt would explain a repeated one, so it retires the resource.
        while run.phase() == Phase::Faults && !subject.history.borrow().is_in_doubt() {
            subject.round().await?;
            run.pause(500..4000).await;
        }
        run.spawn(subject.audit());
    }
    Ok(())
}

impl Subject {
    async fn round(&self) -> Checked {
        let (nodes, old) = (self.run.nodes(), self.state.get());
        let is_pending = Cell::new(true);
        let change = async {
            self.run.context.hint(Hint::MetadataChange(nodes[0].id));
            self.change(&nodes[0], old.opposite()).await;
            is_pending.set(false);
            Ok(())
        };
        let revert = async {
            for node in nodes[1..].iter().cycle().take_while(|_| is_pending.get()) {
                self.run.pause(100..600).await;
                self.watch(node).await?;
                if self.state.get() != old && is_pending.get() {
                    self.change(node, old).await;
                    break;
                }
            }
            Checked::Ok(())
        };
        tokio::try_join!(change, revert)?;
        self.watch(&nodes[1]).await
    }

    fn client(&self, node: &NodeInfo) -> Client {
        Client::new(vec![node.kafka], Trail::new(format!("admin of {}", self.resource)))
    }

    async fn change(&self, node: &NodeInfo, state: State) {
        let verb = if state == State::Present { "create" } else { "delete" };
        let change = format!("{verb} {} through node {}", self.resource, node.id);
        tracing::info!("{change}");
        let write = self.history.borrow_mut().write(state);
        match self.resource.set(&mut self.client(node), state).await {
            Ok(()) => {
                tracing::info!("{change}: acknowledged");
                self.history.borrow_mut().took_effect(write);
                self.run.count("change-metadata");
            }
            Err(error) => tracing::info!("{change}: {error}"),
        }
    }

    async fn watch(&self, node: &NodeInfo) -> Checked {
        let limit = WATCH_TIMEOUT + 4 * self.run.context.round_trip;
        timeout(limit, self.read(&mut self.client(node), node)).await.unwrap_or(Ok(false)).map(drop)
    }

    /// Whether the node responded.
    async fn read(&self, client: &mut Client, node: &NodeInfo) -> Checked<bool> {
        let latest = self.history.borrow().latest();
        let Ok(state) = self.resource.get(client, &Route::Broker(node.kafka)).await else {
            return Ok(false);
        };
        tracing::debug!("{} is {state:?} on node {}", self.resource, node.id);
        self.state.set(state);
        self.history.borrow_mut().read(latest, &state).map(|()| true)
    }

    async fn audit(self) -> Checked {
        self.run.until(|phase| *phase == Phase::Healed).await;
        let mut actor =
            Actor::new(&self.run, "liveness/audit", format!("audit of {}", self.resource), []);
        for node in self.run.nodes() {
            while !self.read(&mut actor.client, &node).await? {}
        }
        Ok(())
    }
}
