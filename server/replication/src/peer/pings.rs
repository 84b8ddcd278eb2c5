//! Pings on every lane. Those on the heartbeat lane detect a failed node and fetch its status; the others detect a connection
//! that a firewall or proxy has forgotten.

use std::pin::pin;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::book::Core;
use super::caller::Peer;
use super::channel::Channel;
use super::{Error, Lane, Request, Response};
use jangbu_base::protocol::proto::peer::Ping;

/// With more peers than this, those that share no group with this node are pinged [`SLOWDOWN`] times less often.
const FAST_PEERS_MAX: usize = 16;
const SLOWDOWN: u32 = 10;
/// Timeouts grow with the round trip up to this.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(2);
/// How often another lane is checked, and pinged if nothing has arrived.
const IDLE: Duration = Duration::from_secs(1);
/// How long it may then stay silent, plus the time that the network and the peer's disk need.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// How long slow transfers can excuse a connection's silence.
const CONGESTION_MAX: Duration = Duration::from_secs(60);
/// The timeouts here expire before that of the request.
const UNLIMITED: Duration = Duration::from_secs(3600);

fn slowdown(core: &Core, peer: &Peer) -> u32 {
    let shares = core.published.lock().get(&peer.node).is_some_and(|it| !it.claims.is_empty());
    if shares || core.states.borrow().len() <= FAST_PEERS_MAX { 1 } else { SLOWDOWN }
}

/// Returns when the peer no longer responds.
pub(super) async fn exchange_status(core: &Core, peer: &Peer, incarnation: u64) {
    let (interval, channel) = (core.settings.ping_interval, peer.channel(Lane::Heartbeat));
    loop {
        let claims_seen = Some(peer.status.lock().as_ref().map_or(0, |it| it.table.version));
        let limit =
            core.settings.silence_max.saturating_sub(interval) + 2 * *peer.round_trip.lock();
        let sent = Instant::now();
        let request = Request::Ping(Ping { claims_seen, run: core.past.run() });
        let mut ping = pin!(channel.call(request, Vec::new(), UNLIMITED));
        let mut response = timeout(limit, &mut ping).await;
        while response.is_err() && !peer.congestion().is_zero() && sent.elapsed() < CONGESTION_MAX {
            response = timeout(peer.congestion(), &mut ping).await;
        }
        if response.is_err() {
            // If it was this process that stood still, the response has arrived and only has to be read.
            response = timeout(interval / 4, &mut ping).await;
        }
        match response {
            Ok(Ok(Response::Pong(pong))) => {
                *peer.sync_latency.lock() = Duration::from_millis(pong.sync_ms.into());
                peer.free_space.report(pong.room_bytes);
                if let Some(status) = pong.status {
                    peer.status.lock().get_or_insert_default().update(status, &core.changed_claims);
                }
                core.past.observe(peer.node, pong.run);
                *peer.started.lock() = (!pong.is_starting).then_some(incarnation);
                core.told(peer, pong.steps_back);
            }
            Ok(Ok(_) | Err(Error::Refused { .. })) => {}
            Ok(Err(_)) | Err(_) => return,
        }
        *peer.heard.lock() = Instant::now();
        *peer.round_trip.lock() = sent.elapsed().min(ROUND_TRIP_MAX);
        sleep(interval * slowdown(core, peer)).await;
    }
}

/// Returns when nothing arrives on `channel` although a ping is outstanding.
pub(super) async fn keep_alive(core: &Core, peer: &Peer, channel: &Channel) {
    loop {
        let responses = channel.responses();
        sleep(IDLE * slowdown(core, peer)).await;
        if channel.responses() != responses {
            continue;
        }
        let mut ping = pin!(channel.call(Request::Ping(Ping::default()), Vec::new(), UNLIMITED));
        // Counted in steps, so that a pause of this process does not count.
        let mut silent = Duration::ZERO;
        while timeout(IDLE, &mut ping).await.is_err() && channel.responses() == responses {
            silent += IDLE;
            // A peer stops reading while its disk is behind.
            let latency = *peer.sync_latency.lock() + *peer.round_trip.lock();
            let is_excused = !peer.congestion().is_zero() && silent < CONGESTION_MAX;
            if silent + IDLE / 2 > SILENCE_MAX + 2 * latency && !is_excused {
                return jangbu_log::warn!(
                    node = peer.node,
                    ?silent,
                    "replacing a silent peer connection"
                );
            }
        }
    }
}
