//! Divides the addresses in a cluster's `jangbu serve` arguments among its brokers.
//!
//! The nth address of a listener belongs to broker n, and further brokers get a free port on the last one's host.
//!
//! Invariants:
//! - Every port is known before its broker starts, so a restart keeps it.
//! - Each broker has a plaintext listener that is advertised as it is bound, for clients that cannot wait for a proxy.

use std::ffi::OsString;

use super::port::{Address, Port};
use crate::{Error, Result};

const PLAINTEXT: &str = "PLAINTEXT";
/// Added if [`PLAINTEXT`] is advertised at another address.
const DIRECT: &str = "RUN_DIRECT";

/// A Kafka listener of a test broker.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TestListener {
    /// Its name in upper case, such as `SASL_PLAINTEXT`.
    pub name: String,
    /// The `host:port` at which this machine reaches it.
    pub address: String,
    /// The `host:port` that it advertises to clients.
    pub advertised: String,
}

/// The addresses that were asked for, each list in the order of the brokers.
#[derive(Debug, Default)]
pub(super) struct Requested {
    /// [`PLAINTEXT`] comes first.
    listeners: Vec<Listener>,
    http: Vec<Address>,
    registry: Vec<Address>,
}

#[derive(Debug, Default)]
struct Listener {
    name: String,
    listen: Vec<Address>,
    advertise: Vec<Address>,
}

/// The addresses of one broker.
#[derive(Debug)]
pub(super) struct Addresses {
    /// [`PLAINTEXT`] comes first.
    pub(super) listeners: Vec<TestListener>,
    pub(super) direct: String,
    pub(super) http: String,
    pub(super) registry: Option<String>,
    pub(super) peer: String,
    /// The arguments of `jangbu serve` for all but `peer`.
    pub(super) flags: Vec<String>,
    pub(super) ports: Vec<Port>,
}

impl Requested {
    /// Takes the addresses out of `args`, and returns the other arguments.
    pub(super) fn parse(args: &[OsString], brokers: usize) -> Result<(Self, Vec<OsString>)> {
        let mut args = args.to_vec();
        let plaintext = Listener { name: PLAINTEXT.to_owned(), ..Listener::default() };
        let mut all = Self { listeners: vec![plaintext], ..Self::default() };
        for text in take(&mut args, "--listen")? {
            let (name, address) = named("--listen", &text)?;
            let name = name.unwrap_or_else(|| PLAINTEXT.to_owned());
            match all.listeners.iter_mut().find(|listener| listener.name == name) {
                Some(listener) => listener.listen.push(address),
                None => {
                    all.listeners.push(Listener { name, listen: vec![address], advertise: vec![] });
                }
            }
        }
        for text in take(&mut args, "--advertise")? {
            all.advertise(&text)?;
        }
        for (flag, list) in [("--http", &mut all.http), ("--registry-listen", &mut all.registry)] {
            for text in take(&mut args, flag)? {
                list.push(Address::parse(&text).ok_or_else(|| invalid(flag, &text, "IP:PORT"))?);
            }
            check_count(flag, list, brokers)?;
        }
        for Listener { name, listen, advertise } in &all.listeners {
            check_count(&format!("--listen of {name}"), listen, brokers)?;
            check_count(&format!("--advertise of {name}"), advertise, brokers)?;
        }
        Ok((all, args))
    }

    /// As in `jangbu serve`, an address without a name is for the only listener that was given, or else for [`PLAINTEXT`].
    fn advertise(&mut self, text: &str) -> Result<()> {
        let (name, address) = named("--advertise", text)?;
        let given: Vec<_> = self.listeners.iter().filter(|it| !it.listen.is_empty()).collect();
        let name = match (name, &given[..]) {
            (Some(name), _) => name,
            (None, [only]) => only.name.clone(),
            (None, _) => PLAINTEXT.to_owned(),
        };
        let listener = self.listeners.iter_mut().find(|listener| listener.name == name);
        let missing = || format!("--advertise {text}: --listen has no listener named {name}");
        listener.ok_or_else(|| Error::Invalid(missing()))?.advertise.push(address);
        Ok(())
    }

    /// Reserves the ports of the broker with this index, from 0.
    pub(super) fn reserve(&self, index: usize) -> Result<Addresses> {
        let (mut ports, mut flags, mut listeners) = (Vec::new(), Vec::new(), Vec::new());
        let mut bind = |given: &[Address]| -> Result<Address> {
            let free = || given.last().map_or_else(Address::loopback, |last| last.with_port(0));
            let (port, bound) = Port::reserve(&given.get(index).cloned().unwrap_or_else(free))?;
            ports.push(port);
            Ok(bound)
        };
        for listener in &self.listeners {
            let (name, bound) = (listener.name.clone(), bind(&listener.listen)?);
            let advertised = listener.advertised(index, &bound).to_string();
            flags.push(format!("--listen={name}://{bound}"));
            flags.push(format!("--advertise={name}://{advertised}"));
            listeners.push(TestListener { name, address: bound.local().to_string(), advertised });
        }
        let mut direct = listeners[0].address.clone();
        if !self.listeners[0].advertise.is_empty() {
            direct = bind(&[])?.to_string();
            flags.push(format!("--listen={DIRECT}://{direct}"));
            flags.push(format!("--listener-protocol={DIRECT}:{PLAINTEXT}"));
        }
        let (http, peer) = (bind(&self.http)?, bind(&[])?.to_string());
        let registry = (!self.registry.is_empty()).then(|| bind(&self.registry)).transpose()?;
        flags.push(format!("--http={http}"));
        flags.extend(registry.iter().map(|bound| format!("--registry-listen={bound}")));
        let registry = registry.map(|bound| bound.local().to_string());
        let http = http.local().to_string();
        Ok(Addresses { listeners, direct, http, registry, peer, flags, ports })
    }
}

impl Listener {
    /// What the broker with this index advertises. Port 0 stands for the bound one.
    fn advertised(&self, index: usize, bound: &Address) -> Address {
        // Another name for this machine suits every broker. A proxy or a mapped port leads to only one.
        let is_alias = |(at, given): &(usize, &Address)| {
            given.port == 0 || self.listen.get(*at).is_some_and(|it| it.port == given.port)
        };
        let alias = self.advertise.iter().enumerate().next_back().filter(is_alias);
        match (self.advertise.get(index), alias) {
            (Some(given), _) if given.port != 0 => given.clone(),
            (Some(given), _) | (None, Some((_, given))) => given.with_port(bound.port),
            (None, None) => bound.local(),
        }
    }
}

/// Removes each `FLAG=LIST` and `FLAG LIST`, and returns the items of the lists.
fn take(args: &mut Vec<OsString>, flag: &str) -> Result<Vec<String>> {
    let (mut words, mut items) = (std::mem::take(args).into_iter(), Vec::new());
    while let Some(word) = words.next() {
        let text = word.to_string_lossy().into_owned();
        let list = match text.split_once('=') {
            Some((name, list)) if name == flag => list.to_owned(),
            None if text == flag => words.next().unwrap_or_default().to_string_lossy().into_owned(),
            _ => {
                args.push(word);
                continue;
            }
        };
        let before = items.len();
        items.extend(list.split(',').map(str::trim).filter(|it| !it.is_empty()).map(String::from));
        if items.len() == before {
            return Err(Error::Invalid(format!("{flag} needs an address")));
        }
    }
    Ok(items)
}

fn named(flag: &str, text: &str) -> Result<(Option<String>, Address)> {
    let (name, rest) = text.split_once("://").map_or((None, text), |(it, rest)| (Some(it), rest));
    let address = Address::parse(rest).ok_or_else(|| invalid(flag, text, "[NAME://]HOST:PORT"))?;
    Ok((name.map(|name| name.trim().to_ascii_uppercase()), address))
}

fn invalid(flag: &str, text: &str, form: &str) -> Error {
    Error::Invalid(format!("{flag} {text}: expected {form}, such as 127.0.0.1:9092"))
}

fn check_count(what: &str, given: &[Address], brokers: usize) -> Result<()> {
    let is_repeated = |(at, it): &(usize, &Address)| it.port != 0 && given[..*at].contains(it);
    let message = match given.iter().enumerate().find(is_repeated) {
        _ if given.len() > brokers => {
            format!("{what} has {} addresses; give at most one for each broker", given.len())
        }
        Some((_, address)) => format!("{what} has {address} twice; each broker needs its own"),
        None => return Ok(()),
    };
    Err(Error::Invalid(message))
}
