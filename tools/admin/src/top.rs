//! `jangbu top`: a live screen of a cluster, and the same once as tables.
//!
//! ```text
//! look.rs  asks the cluster
//! seen.rs  what two looks tell together
//! view.rs  the tables (table.rs)
//! app.rs   which of them is shown, by keys
//! draw.rs  the screen
//! ```
//!
//! Invariants:
//! - A cluster that does not respond never holds up the screen: it says so, and goes on showing what was seen last.
//! - The terminal is put back whatever happens.

mod app;
mod draw;
mod look;
mod seen;
mod syncs;
mod table;
mod view;

#[cfg(test)]
mod tests;

use std::io::{IsTerminal, stdin, stdout};
use std::time::Duration;

use anyhow::bail;
use futures_util::future::LocalBoxFuture;
use jangbu_cli::top::TopArgs;
use jangbu_client::{Client, Security};
use jangbu_connection::{clusters, connect};
use jangbu_terminal::explain::BadUsage;
use jangbu_terminal::output;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event};
use serde_json::{Map, Value};
use tokio::sync::mpsc::{self, Sender};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use self::app::App;
use self::look::Look;
use self::syncs::Endpoint;
use self::view::View;

/// A cluster that has not told everything by then does not respond.
const PATIENCE: Duration = Duration::from_secs(10);
/// How often the thread that waits for keys looks whether the screen is still there.
const GLANCE: Duration = Duration::from_millis(100);
const LOCAL_HTTP: &str = "127.0.0.1:9600";
/// Keys that wait to be acted on.
const KEYS: usize = 64;

/// Runs `jangbu top`.
pub fn run(args: &TopArgs, json: bool) -> LocalBoxFuture<'_, anyhow::Result<()>> {
    Box::pin(execute(args, json))
}

async fn execute(args: &TopArgs, json: bool) -> anyhow::Result<()> {
    let is_terminal = stdin().is_terminal() && stdout().is_terminal();
    if !args.once && (json || !is_terminal) {
        bail!(BadUsage(
            "jangbu top requires a terminal; use `jangbu top --once` to print a snapshot"
        ));
    }
    let client = connect(&args.brokers).await?;
    let http = endpoints(args)?;
    if args.once {
        return once(&client, &http, args, json).await;
    }
    let mut terminal = ratatui::try_init()?;
    let shown = show(&mut terminal, client, http, args).await;
    ratatui::restore();
    shown
}

/// The default address gets no credentials, because it need not belong to the cluster.
fn endpoints(args: &TopArgs) -> anyhow::Result<Vec<Endpoint>> {
    let (flags, cluster) = (&args.brokers, clusters::meant(&args.brokers)?);
    let (addresses, security) = match &args.http {
        Some(http) => {
            let config = flags.security.command_config.as_deref();
            (http, clusters::security_for_given_address(flags, config)?)
        }
        None if cluster.http.is_empty() => {
            return Ok(vec![Endpoint::new(LOCAL_HTTP, &Security::default())?]);
        }
        None => (&cluster.http, cluster.security()?),
    };
    addresses.iter().map(|address| Endpoint::new(address, &security)).collect()
}

async fn look(client: &Client, http: &[Endpoint]) -> Result<Look, String> {
    match timeout(PATIENCE, Look::at(client, http)).await {
        Ok(Ok(look)) => Ok(look),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("the cluster did not respond within {} s", PATIENCE.as_secs())),
    }
}

/// Prints all tables after two looks, so that there are rates.
async fn once(
    client: &Client,
    http: &[Endpoint],
    args: &TopArgs,
    json: bool,
) -> anyhow::Result<()> {
    let mut app = App::default();
    for pause in [0, args.interval] {
        sleep(Duration::from_secs(pause)).await;
        app.saw(look(client, http).await.map_err(anyhow::Error::msg)?);
    }
    let tables = View::ALL.map(|view| (view, app.table_of(view)));
    if json {
        let all: Map<String, Value> =
            tables.iter().map(|(view, table)| (view.name().to_owned(), table.to_json())).collect();
        return Ok(output::json_line(&Value::Object(all))?);
    }
    output::line(&app.summary())?;
    for (view, table) in tables.iter().filter(|(_, table)| !table.rows.is_empty()) {
        output::line(&format!("\n{}", view.title()))?;
        table.print()?;
    }
    Ok(())
}

/// Looks again and again, until nobody wants to know.
async fn look_on(
    client: Client,
    http: Vec<Endpoint>,
    every: Duration,
    seen: Sender<Result<Look, String>>,
) {
    let mut ticks = interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        if seen.send(look(&client, &http).await).await.is_err() {
            return;
        }
    }
}

/// Hands on what the terminal tells, until the screen is gone.
fn read_events(events: &Sender<Event>) {
    while !events.is_closed() {
        let event = match event::poll(GLANCE) {
            Ok(false) => continue,
            Ok(true) => event::read(),
            Err(error) => Err(error),
        };
        let Ok(event) = event else { return };
        if events.blocking_send(event).is_err() {
            return;
        }
    }
}

/// Shows the screen until it is told to end.
async fn show(
    terminal: &mut DefaultTerminal,
    client: Client,
    http: Vec<Endpoint>,
    args: &TopArgs,
) -> anyhow::Result<()> {
    let (told, mut events) = mpsc::channel(KEYS);
    std::thread::spawn(move || read_events(&told));
    let (seen, mut looks) = mpsc::channel(1);
    let every = Duration::from_secs(args.interval);
    tokio::spawn(look_on(client, http, every, seen));
    let mut app = App::default();
    while !app.is_over {
        terminal.draw(|frame| draw::draw(frame, &app))?;
        tokio::select! {
            look = looks.recv() => match look {
                Some(Ok(look)) => app.saw(look),
                Some(Err(reason)) => app.failed(reason),
                None => bail!("the cluster polling task stopped"),
            },
            event = events.recv() => match event {
                Some(Event::Key(key)) if key.is_press() => app.press(key),
                // A new size, for instance: the screen is drawn again.
                Some(_) => {}
                None => bail!("the terminal was closed"),
            },
        }
    }
    Ok(())
}
