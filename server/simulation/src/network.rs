//! TCP in memory, with faults for each link, direction and connection.
//!
//! turmoil's own network drops segments for good when it is cut, and has no faults for single connections.
//!
//! Invariants:
//! - Each direction delivers in order and without gaps. A fault holds segments back until a retransmission after its end.
//! - This is the kernel's part: a paused process still accepts connections and receives until its window is full.

mod socket;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::task::Waker;

use bytes::BytesMut;
use rand::RngExt;
use rand::rngs::StdRng;

pub(crate) use self::socket::{Port, Stream, connect, connect_from};
use crate::system::now_ms;
use crate::timeline;

/// The host of all clients. Every other host has the id of its node.
pub(crate) const CLIENTS: i32 = 0;
/// The longest wait for a retransmission after a fault has ended.
const RETRANSMIT_MS_MAX: u64 = 3000;
/// A thin link delivers data in pieces of this size.
const PIECE_BYTES: usize = 8 << 10;

thread_local! {
    static NETWORK: RefCell<Network> = RefCell::new(Network::new());
}

/// Calls `act` with the network of this run.
pub(crate) fn with<T>(act: impl FnOnce(&mut Network) -> T) -> T {
    NETWORK.with_borrow_mut(act)
}

pub(crate) fn address(host: i32, port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 1, u8::try_from(host).expect("there are few hosts")], port))
}

fn host_of(address: SocketAddr) -> i32 {
    match address {
        SocketAddr::V4(address) => address.ip().octets()[3].into(),
        SocketAddr::V6(_) => -1,
    }
}

/// One end of a connection, and the direction in which it sends.
#[derive(Clone, Copy, Debug, Hash, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EndId(usize);

impl EndId {
    pub(crate) fn other(self) -> Self {
        Self(self.0 ^ 1)
    }
}

/// The current state of the links. Pairs are sender and receiver.
#[derive(Debug, Default)]
pub(crate) struct Conditions {
    /// One way, between nodes.
    pub latency_ms: u64,
    pub delays_ms: BTreeMap<(i32, i32), u64>,
    /// Bytes per second. All connections of such a link share one queue.
    pub rates: BTreeMap<(i32, i32), u64>,
    pub cuts: BTreeSet<(i32, i32)>,
    pub dead_hosts: BTreeSet<i32>,
    pub silent: BTreeSet<EndId>,
}

#[derive(Debug, Hash)]
enum Segment {
    Syn,
    SynAck,
    Data(Vec<u8>),
    Fin,
    Reset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Connecting,
    Open,
    /// The other end has stopped sending.
    Finished,
    Reset,
    Closed,
}

#[derive(Debug)]
struct End {
    host: i32,
    address: SocketAddr,
    state: State,
    is_shut_down: bool,
    /// Sent segments, with their arrival times.
    in_flight: VecDeque<(u64, Segment)>,
    /// Bytes that were sent and that the other end has not read.
    unread_bytes: usize,
    received: BytesMut,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl End {
    fn wake(&mut self) {
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

#[derive(Debug, Default)]
struct Backlog {
    connections: VecDeque<EndId>,
    acceptor: Option<Waker>,
}

#[derive(Debug)]
pub(crate) struct Network {
    random: StdRng,
    conditions: Conditions,
    /// Of every connection of the run: the connecting end, then the accepting one.
    ends: Vec<End>,
    ports: BTreeMap<SocketAddr, Backlog>,
    /// An end with segments in flight is in one of these two, with the time of the next arrival or of the missed one.
    due: BTreeSet<(u64, EndId)>,
    held: Vec<(u64, EndId)>,
    /// When each thin link has sent what it has queued, in microseconds.
    busy_until: BTreeMap<(i32, i32), u64>,
    /// The bytes that each host was sent by other nodes.
    carried: BTreeMap<i32, u64>,
}

impl Network {
    fn new() -> Self {
        Self {
            random: rand::make_rng(),
            conditions: Conditions::default(),
            ends: Vec::new(),
            ports: BTreeMap::new(),
            due: BTreeSet::new(),
            held: Vec::new(),
            busy_until: BTreeMap::new(),
            carried: BTreeMap::new(),
        }
    }

    pub(crate) fn set_conditions(&mut self, conditions: Conditions) {
        self.conditions = conditions;
        for (since, id) in std::mem::take(&mut self.held) {
            if self.is_blocked(id) {
                self.held.push((since, id));
            } else {
                let backoff = (now_ms() - since).min(RETRANSMIT_MS_MAX);
                self.due.insert((now_ms() + self.random.random_range(0..=backoff), id));
            }
        }
    }

    /// The bytes that other nodes have sent to `host`.
    pub(crate) fn carried_to(&self, host: i32) -> u64 {
        self.carried.get(&host).copied().unwrap_or(0)
    }

    /// The connecting ends of the open connections from one host to another.
    pub(crate) fn connections(&self, from: i32, to: i32) -> Vec<EndId> {
        let all = (0..self.ends.len()).step_by(2).map(EndId);
        all.filter(|id| self.ends[id.0].state == State::Open && self.link(*id) == (from, to))
            .collect()
    }

    /// Resets a connection at both ends, and discards what is in flight.
    pub(crate) fn reset(&mut self, id: EndId) {
        for id in [id, id.other()] {
            self.ends[id.0].in_flight.clear();
            self.send(id, Segment::Reset);
        }
    }

    /// Forgets the connections of a host without telling the other ends.
    pub(crate) fn power_off(&mut self, host: i32) {
        for (index, end) in self.ends.iter_mut().enumerate() {
            let awaits_syn = index % 2 == 1 && end.state == State::Connecting;
            if end.host == host && !awaits_syn {
                end.state = State::Closed;
                end.in_flight.clear();
            }
        }
    }

    /// Closes every socket of a host, as the kernel does when a process ends.
    pub(crate) fn close_all(&mut self, host: i32) {
        self.ports.retain(|address, _| host_of(*address) != host);
        for index in 0..self.ends.len() {
            if self.ends[index].host == host && self.ends[index].state != State::Connecting {
                self.close(EndId(index));
            }
        }
    }

    /// Delivers the segments that are due, and returns the hosts that got any.
    pub(crate) fn deliver(&mut self) -> Vec<i32> {
        let (now, mut hosts) = (now_ms(), Vec::new());
        while let Some(&(at, id)) = self.due.first()
            && at <= now
        {
            self.due.pop_first();
            if self.is_blocked(id) {
                self.held.push((now, id));
                continue;
            }
            hosts.push(self.link(id).1);
            while let Some((_, segment)) =
                self.ends[id.0].in_flight.pop_front_if(|(at, _)| *at <= now)
            {
                tracing::debug!(target: "network", link = ?self.link(id), end = id.0, "{segment:02x?}");
                timeline::record((id, &segment));
                self.receive(id.other(), segment);
            }
            if let Some((at, _)) = self.ends[id.0].in_flight.front() {
                self.due.insert((*at, id));
            }
        }
        hosts
    }

    fn link(&self, id: EndId) -> (i32, i32) {
        (self.ends[id.0].host, self.ends[id.other().0].host)
    }

    fn is_blocked(&self, id: EndId) -> bool {
        let (Conditions { cuts, dead_hosts, silent, .. }, link) = (&self.conditions, self.link(id));
        cuts.contains(&link) || dead_hosts.contains(&link.1) || silent.contains(&id)
    }

    fn open(&mut self, host: i32, to: SocketAddr) -> EndId {
        let id = EndId(self.ends.len());
        let port = u16::try_from(10_000 + id.0 / 2 % 50_000).expect("it is below 60,000");
        self.ends.extend([address(host, port), to].map(|address| End {
            host: host_of(address),
            address,
            state: State::Connecting,
            is_shut_down: false,
            in_flight: VecDeque::new(),
            unread_bytes: 0,
            received: BytesMut::new(),
            reader: None,
            writer: None,
        }));
        self.send(id, Segment::Syn);
        id
    }

    fn send(&mut self, id: EndId, segment: Segment) {
        match segment {
            Segment::Data(bytes) if self.conditions.rates.contains_key(&self.link(id)) => {
                for piece in bytes.chunks(PIECE_BYTES) {
                    self.transmit(id, Segment::Data(piece.to_vec()));
                }
            }
            segment => self.transmit(id, segment),
        }
    }

    /// When the last of `bytes` leaves the link's queue.
    fn departure_ms(&mut self, link: (i32, i32), bytes: u64) -> u64 {
        if link.0 != CLIENTS {
            *self.carried.entry(link.1).or_default() += bytes;
        }
        let Some(rate) = self.conditions.rates.get(&link) else { return now_ms() };
        let busy_until = self.busy_until.entry(link).or_default();
        *busy_until = (*busy_until).max(1000 * now_ms()) + 1_000_000 * bytes / rate;
        *busy_until / 1000
    }

    fn transmit(&mut self, id: EndId, segment: Segment) {
        let link = self.link(id);
        let bytes = if let Segment::Data(bytes) = &segment { bytes.len() } else { 0 };
        let departure = self.departure_ms(link, bytes as u64);
        let is_between_nodes = link.0 != CLIENTS && link.1 != CLIENTS && link.0 != link.1;
        let base = if is_between_nodes { self.conditions.latency_ms } else { 0 };
        let delay = self.conditions.delays_ms.get(&link).map_or(base, |delay| base.max(*delay));
        let at = departure + delay + self.random.random_range(1..=2);
        let in_flight = &mut self.ends[id.0].in_flight;
        if in_flight.is_empty() {
            self.due.insert((at, id));
        }
        in_flight.push_back((at, segment));
    }

    fn receive(&mut self, id: EndId, segment: Segment) {
        let end = &mut self.ends[id.0];
        end.wake();
        match (segment, end.state) {
            (Segment::Reset | Segment::Fin, State::Closed | State::Reset) => {}
            (_, State::Closed | State::Reset) => self.send(id, Segment::Reset),
            (Segment::Syn, _) => match self.ports.get_mut(&end.address) {
                Some(backlog) => {
                    end.state = State::Open;
                    backlog.connections.push_back(id);
                    backlog.acceptor.take().into_iter().for_each(Waker::wake);
                    self.send(id, Segment::SynAck);
                }
                None => self.send(id, Segment::Reset),
            },
            (Segment::SynAck, _) => end.state = State::Open,
            (Segment::Data(bytes), _) => end.received.extend_from_slice(&bytes),
            (Segment::Fin, _) => end.state = State::Finished,
            (Segment::Reset, _) => end.state = State::Reset,
        }
    }

    fn shut_down(&mut self, id: EndId) {
        let end = &mut self.ends[id.0];
        if matches!(end.state, State::Open | State::Finished) && !end.is_shut_down {
            end.is_shut_down = true;
            self.send(id, Segment::Fin);
        }
    }

    fn close(&mut self, id: EndId) {
        let end = &mut self.ends[id.0];
        let has_unread = !std::mem::take(&mut end.received).is_empty();
        match end.state {
            State::Connecting => end.in_flight.clear(),
            State::Open | State::Finished if has_unread => self.send(id, Segment::Reset),
            _ => self.shut_down(id),
        }
        let end = &mut self.ends[id.0];
        (end.state, end.reader, end.writer) = (State::Closed, None, None);
    }
}
