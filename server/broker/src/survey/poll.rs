//! Obtains one node's report, and measures its clock against the local one.

use prost::Message;

use super::{Observer, TIMEOUT, report};
use crate::now_ms;
use jangbu_base::protocol::proto::health::Report;
use jangbu_base::protocol::proto::peer::Health;
use jangbu_controller::Controller;
use jangbu_replication::peer::{Peers, Request, Response};

/// What a node reported; the default stands for a node that is down.
#[derive(Debug, Default)]
pub(super) struct Polled {
    pub(super) report: Report,
    pub(super) refuses_leadership: bool,
}

pub(super) async fn poll(observer: &Observer<'_>, controller: &Controller, node: i32) -> Polled {
    if node == controller.broker() {
        return Polled { report: report(observer.broker).await, refuses_leadership: false };
    }
    let peers = observer.peers;
    let state = peers.states().borrow().get(&node).copied().filter(|state| state.alive);
    Polled {
        report: request_report(peers, node).await.unwrap_or_default(),
        refuses_leadership: state.is_some_and(|state| state.steps_back),
    }
}

async fn request_report(peers: &Peers, node: i32) -> Option<Report> {
    let sent_ms = now_ms();
    let request = Request::Health(Health {});
    let response = peers.forward(node, request, TIMEOUT).await;
    let Ok(Response::Health(response)) = response else { return None };
    let received_ms = now_ms();
    let mut report = Report::decode(response.report).ok()?;
    let clock = clock_offset([sent_ms, report.received_ms, report.sent_ms, received_ms]);
    if let Some(vitals) = &mut report.vitals {
        (vitals.clock_offset_ms, vitals.clock_error_ms) = clock;
    }
    Some(report)
}

/// The peer's clock minus the local one, and the error bound, from the four timestamps of an exchange (RFC 5905, section 8).
fn clock_offset([sent, arrived, left, received]: [i64; 4]) -> (i64, u64) {
    let (most, least) = (arrived.saturating_sub(sent), left.saturating_sub(received));
    (most.midpoint(least), most.abs_diff(least).div_ceil(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_delay_and_the_time_to_report_are_not_taken_for_skew() {
        assert_eq!(clock_offset([1000, 1002, 1500, 1502]), (0, 2));
        assert_eq!(clock_offset([1000, 6002, 6500, 6502 - 5000]), (5000, 2));
        assert_eq!(clock_offset([1000, 2800, 2800, 2800]), (900, 900), "a one-way delay");
        assert_eq!(clock_offset([1000, i64::MIN, i64::MAX, 1000]).0, -500);
    }
}
