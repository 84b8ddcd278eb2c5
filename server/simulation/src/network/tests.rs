//! The simulated network fails in the ways that TCP does.

use super::*;
use crate::system::set_now_ms;

fn settle(network: &mut Network) {
    for _ in 0..2 * RETRANSMIT_MS_MAX {
        set_now_ms(now_ms() + 1);
        network.deliver();
    }
}

fn dial(network: &mut Network) -> EndId {
    let id = network.open(1, address(2, 9093));
    settle(network);
    id
}

fn connected() -> (Network, EndId) {
    let mut network = Network::new();
    network.ports.insert(address(2, 9093), Backlog::default());
    let id = dial(&mut network);
    (network, id)
}

/// Sends `text`, and returns everything that has arrived.
fn send(network: &mut Network, id: EndId, text: &str) -> BytesMut {
    network.send(id, Segment::Data(text.into()));
    settle(network);
    network.ends[id.other().0].received.clone()
}

#[test]
fn a_cut_holds_one_direction_and_delivers_it_in_order_after_healing() {
    let (mut network, id) = connected();
    network.set_conditions(Conditions { cuts: [(1, 2)].into(), ..Conditions::default() });
    assert_eq!(send(&mut network, id, "a"), "");
    assert_eq!(send(&mut network, id.other(), "x"), "x");
    let new = dial(&mut network);
    assert_eq!(network.ends[new.0].state, State::Connecting);
    network.set_conditions(Conditions::default());
    assert_eq!(send(&mut network, id, "b"), "ab");
}

#[test]
fn a_new_connection_works_beside_a_silent_one() {
    let (mut network, id) = connected();
    network.set_conditions(Conditions { silent: [id].into(), ..Conditions::default() });
    let new = dial(&mut network);
    assert_eq!(send(&mut network, id, "a"), "");
    assert_eq!(send(&mut network, new, "a"), "a");
}

#[test]
fn a_killed_process_closes_its_connections_and_refuses_new_ones() {
    let (mut network, id) = connected();
    network.close_all(2);
    let new = dial(&mut network);
    assert_eq!([id, new].map(|id| network.ends[id.0].state), [State::Finished, State::Reset]);
}

#[test]
fn a_dead_host_is_silent_and_resets_old_connections_after_a_reboot() {
    let (mut network, id) = connected();
    network.set_conditions(Conditions { dead_hosts: [2].into(), ..Conditions::default() });
    network.power_off(2);
    network.close_all(2);
    send(&mut network, id, "a");
    assert_eq!(network.ends[id.0].state, State::Open);
    network.set_conditions(Conditions::default());
    settle(&mut network);
    assert_eq!(network.ends[id.0].state, State::Reset);
}

#[test]
fn the_connections_of_a_thin_link_share_its_rate() {
    let (mut network, first) = connected();
    let second = dial(&mut network);
    network.set_conditions(Conditions { rates: [((1, 2), 1000)].into(), ..Conditions::default() });
    network.send(first, Segment::Data(vec![0; 10_000]));
    assert_eq!(send(&mut network, second, "a"), "", "it waits behind ten seconds of data");
    assert_eq!(send(&mut network, second.other(), "x"), "x");
    assert_eq!(network.ends[second.other().0].received, "a");
    assert_eq!(network.carried_to(2), 10_001);
}
