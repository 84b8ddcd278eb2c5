//! The brokers' addresses as the clients of one listener see them.
//!
//! A broker without the client's listener has no address, as in Kafka. A registration that was stored below metadata
//! version 6 has only the primary address; clients of this node's primary listener are given that one.

use std::collections::BTreeSet;

use crate::Broker;
use jangbu_base::config::security::PLAINTEXT;
use jangbu_base::security::Listener;
use jangbu_controller::Endpoint;

/// One listener of this node, and the addresses that its clients are given.
#[derive(Debug, Clone)]
pub struct ListenerView {
    /// This node's advertised address.
    pub own: Endpoint,
    /// Whether this is the address that the node registers as its host and port.
    pub is_primary: bool,
}

impl ListenerView {
    /// A view for each listener. The primary one is PLAINTEXT, or else the first.
    pub fn of(endpoints: &[Endpoint]) -> Vec<Self> {
        let primary = endpoints.iter().position(|own| own.name == PLAINTEXT).unwrap_or(0);
        let view =
            |(at, own): (usize, &Endpoint)| Self { own: own.clone(), is_primary: at == primary };
        endpoints.iter().enumerate().map(view).collect()
    }

    /// The host and port of `broker` on this listener. `node` is this node's id.
    pub fn address<'a>(
        &'a self,
        node: i32,
        broker: &'a jangbu_controller::Broker,
    ) -> Option<(&'a str, u16)> {
        if broker.id == node {
            return Some((&self.own.host, self.own.port));
        }
        if broker.listeners.is_empty() {
            return self.is_primary.then_some((&broker.host, broker.port));
        }
        let found = broker.listeners.iter().find(|endpoint| endpoint.name == self.own.name)?;
        Some((&found.host, found.port))
    }
}

impl Broker {
    /// The view of one of this node's listeners.
    pub fn view(&self, listener: &Listener) -> &ListenerView {
        let found = self.views.iter().find(|view| view.own.name == listener.name);
        found.expect("every connection belongs to a listener of this node")
    }

    /// Those of `brokers` that have `listener`, with its address as their host and port.
    pub fn on_listener(
        &self,
        listener: &Listener,
        brokers: impl IntoIterator<Item = jangbu_controller::Broker>,
    ) -> Vec<jangbu_controller::Broker> {
        let view = self.view(listener);
        let addressed = |broker: jangbu_controller::Broker| {
            let (host, port) = view.address(self.id(), &broker)?;
            let host = host.to_owned();
            Some(jangbu_controller::Broker { host, port, ..broker })
        };
        brokers.into_iter().filter_map(addressed).collect()
    }

    /// The ids of the brokers that lack `listener`.
    pub fn without_listener(&self, listener: &Listener) -> BTreeSet<i32> {
        let (view, image) = (self.view(listener), self.controller.image());
        let lacking = image.brokers.values().filter(|one| view.address(self.id(), one).is_none());
        lacking.map(|broker| broker.id).collect()
    }

    /// The broker to which clients of `listener` send administrative requests.
    pub fn controller_on(&self, listener: &Listener) -> i32 {
        let id = self.controller_id();
        if self.without_listener(listener).contains(&id) { self.id() } else { id }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jangbu_base::config::security::Protocol;

    fn endpoint(name: &str, port: u16) -> Endpoint {
        Endpoint { name: name.into(), host: "h".into(), port, protocol: Protocol::Plaintext }
    }

    fn ports(own: &[Endpoint], broker: &jangbu_controller::Broker) -> Vec<Option<u16>> {
        let views = ListenerView::of(own);
        views.iter().map(|view| view.address(1, broker).map(|(_, port)| port)).collect()
    }

    #[test]
    fn a_broker_that_registered_no_listeners_is_reached_through_the_primary_one() {
        let old =
            jangbu_controller::Broker { id: 2, port: 20, ..jangbu_controller::Broker::default() };
        assert_eq!(ports(&[endpoint("A", 1), endpoint(PLAINTEXT, 2)], &old), [None, Some(20)]);
        assert_eq!(ports(&[endpoint("A", 1), endpoint("B", 2)], &old), [Some(20), None]);
    }

    #[test]
    fn listeners_are_matched_by_name_and_this_node_has_all_of_its_own() {
        let own = [endpoint("A", 1), endpoint("B", 2)];
        let listeners = vec![endpoint("B", 22)];
        let other =
            jangbu_controller::Broker { id: 2, listeners, ..jangbu_controller::Broker::default() };
        assert_eq!(ports(&own, &other), [None, Some(22)]);
        let this = jangbu_controller::Broker { id: 1, ..jangbu_controller::Broker::default() };
        assert_eq!(ports(&own, &this), [Some(1), Some(2)]);
    }
}
