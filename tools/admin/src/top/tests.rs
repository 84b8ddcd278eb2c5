//! The screen as a terminal of 100 columns would show it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use jangbu_client::{
    Broker, BrokerId, ClusterDescription, GroupDescription, GroupMember, Partition, TopicPartition,
};
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use super::app::App;
use super::draw::draw;
use super::look::{Group, Look};
use super::view::View;

const WIDTH: u16 = 100;

fn broker(id: i32, alive: bool) -> Broker {
    let address = format!("node{id}:9092");
    Broker { id: BrokerId(id), address, rack: None, alive, draining: false }
}

fn partition(number: i32, leader: Option<i32>, in_sync: &[i32]) -> Partition {
    Partition {
        number,
        leader: leader.map(BrokerId),
        replicas: vec![BrokerId(1), BrokerId(2)],
        in_sync: in_sync.iter().copied().map(BrokerId).collect(),
    }
}

/// Topic `quiet` with one partition, and `busy` with two; group `slow` reads partition 0 of `busy` and has committed
/// 10. Broker 2 is dead and was the leader of `busy`-1.
fn look(at: Instant, quiet: i64, busy: i64) -> Look {
    let topics = BTreeMap::from([
        ("quiet".to_owned(), vec![partition(0, Some(1), &[1, 2])]),
        ("busy".to_owned(), vec![partition(0, Some(1), &[1]), partition(1, None, &[2])]),
    ]);
    let busy_0 = TopicPartition::new("busy", 0);
    let ends = BTreeMap::from([(TopicPartition::new("quiet", 0), quiet), (busy_0.clone(), busy)]);
    let member = GroupMember {
        id: "m".into(),
        instance: None,
        client_id: "billing-7".into(),
        host: "/10.0.0.9".into(),
        assigned: vec![busy_0.clone()],
    };
    let described = GroupDescription {
        id: "slow".into(),
        kind: "consumer",
        state: "Stable".into(),
        assignor: "range".into(),
        epoch: Some(3),
        coordinator: BrokerId(1),
        members: vec![member],
    };
    Look {
        at,
        cluster: ClusterDescription {
            cluster_id: "c".into(),
            controller: Some(BrokerId(1)),
            brokers: vec![broker(1, true), broker(2, false)],
        },
        topics,
        starts: ends.keys().map(|at| (at.clone(), 0)).collect(),
        ends,
        gaps: jangbu_client::PartitionGaps::default(),
        bytes: BTreeMap::from([(BrokerId(1), 2_500_000)]),
        groups: vec![Group {
            described,
            offsets: crate::group::Offsets {
                committed: BTreeMap::from([(busy_0, 10)]),
                lags: BTreeMap::new(),
                parked: BTreeMap::new(),
            },
        }],
        syncs: vec![("node1:9600".into(), Err("not reachable".into()))],
    }
}

/// Two looks two seconds apart, between which `busy` got 5,000 records and `quiet` one.
fn app() -> App {
    let mut app = App::default();
    let start = Instant::now();
    app.saw(look(start, 3, 1000));
    app.saw(look(start + Duration::from_secs(2), 4, 6000));
    app
}

fn press(app: &mut App, keys: &[KeyCode]) {
    for key in keys {
        app.press(KeyEvent::new(*key, KeyModifiers::NONE));
    }
}

fn type_in(app: &mut App, text: &str) {
    press(app, &text.chars().map(KeyCode::Char).collect::<Vec<_>>());
}

/// The screen's lines, without what is empty at their ends.
fn screen(app: &App) -> Vec<String> {
    let mut terminal = Terminal::new(TestBackend::new(WIDTH, 12)).unwrap();
    terminal.draw(|frame| draw(frame, app)).unwrap();
    let cells: Vec<_> =
        terminal.backend().buffer().content().iter().map(ratatui::buffer::Cell::symbol).collect();
    let lines = cells.chunks(usize::from(WIDTH));
    lines.map(|line| line.concat().trim_end().to_owned()).collect()
}

/// The words of the table's lines.
fn rows(app: &App) -> Vec<String> {
    let screen = screen(app);
    let table = screen[2..screen.len() - 1].iter().filter(|line| !line.is_empty());
    table.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

#[test]
fn the_busiest_topic_is_the_first() {
    let app = app();
    let screen = screen(&app);
    assert_eq!(
        screen[0],
        "jangbu top   2 brokers (1 dead), 2 topics, 3 partitions, 2 degraded, 2,500 records/s, 1 group"
    );
    assert_eq!(screen[1], " 1 Brokers │ 2 Topics │ 3 Groups │ 4 Degraded │ 5 Fsync");
    let table = [
        "TOPIC PARTITIONS REPLICAS OFFSETS DEGRADED RECORDS/S▼",
        "busy 2 2 6,000 2 2,500 █",
        "quiet 1 2 4 0 0.5 █",
    ];
    assert_eq!(rows(&app), table);
}

#[test]
fn each_view_shows_its_table() {
    let mut app = app();
    let tables: [&[&str]; 5] = [
        &[
            "BROKER▲ ADDRESS RACK STATE LEADERS REPLICAS RECORDS/S ON DISK",
            "1 node1:9092 controller 2 3 2,501 2.50 MB",
            "2 node2:9092 dead 0 3 - -",
        ],
        &[
            "TOPIC PARTITIONS REPLICAS OFFSETS DEGRADED RECORDS/S▼",
            "busy 2 2 6,000 2 2,500 █",
            "quiet 1 2 4 0 0.5 █",
        ],
        &["GROUP TYPE STATE MEMBERS COORDINATOR LAG▼", "slow consumer Stable 1 1 5,990 ▂█"],
        &[
            "TOPIC▲ PARTITION LEADER REPLICAS ISR REASON",
            "busy 0 1 1,2 1 1 of 2 replicas are not in sync",
            "busy 1 - 1,2 2 no leader",
        ],
        &["NODE▲ FSYNCS/S P50 MS P99 MS", "node1:9600 - - - not reachable"],
    ];
    press(&mut app, &[KeyCode::BackTab]);
    for table in tables {
        assert_eq!(rows(&app), table);
        press(&mut app, &[KeyCode::Tab]);
    }
    assert_eq!(app.view, View::Brokers);
    press(&mut app, &[KeyCode::Char('4')]);
    assert_eq!(app.view, View::Behind);
}

#[test]
fn the_chosen_topic_opens_and_closes() {
    let mut app = app();
    press(&mut app, &[KeyCode::Down, KeyCode::Down, KeyCode::Enter]);
    let opened = ["quiet", "PARTITION▲ LEADER REPLICAS ISR END RECORDS/S", "0 1 1,2 1,2 4 0.5"];
    assert_eq!(rows(&app), opened);
    // A partition has nothing that could be opened.
    press(&mut app, &[KeyCode::Enter]);
    assert_eq!(rows(&app), opened);
    press(&mut app, &[KeyCode::Esc]);
    assert_eq!(rows(&app)[1], "busy 2 2 6,000 2 2,500 █");
    assert_eq!(app.shown().1, Some(1), "the topic that was open is chosen");
}

#[test]
fn an_opened_group_shows_who_reads_what() {
    let mut app = app();
    press(&mut app, &[KeyCode::Char('3'), KeyCode::Enter]);
    let table = [
        "slow",
        "TOPIC PARTITION COMMITTED END LAG▼ CLIENT HOST",
        "busy 0 10 6,000 5,990 billing-7 /10.0.0.9",
        "busy 1 - - -",
    ];
    assert_eq!(rows(&app), table);
}

#[test]
fn columns_are_sorted_one_after_another_and_the_other_way_round() {
    let mut app = app();
    let topics = |app: &App| {
        let words = |row: &String| row.split(' ').next().unwrap().to_owned();
        rows(app)[1..].iter().map(words).collect::<Vec<_>>().join(" ")
    };
    press(&mut app, &[KeyCode::Char('r')]);
    assert_eq!(topics(&app), "quiet busy");
    // The next columns are the history and then the name.
    press(&mut app, &[KeyCode::Char('s'), KeyCode::Char('s')]);
    assert_eq!((app.sort.column, topics(&app).as_str()), (0, "busy quiet"));
    press(&mut app, &[KeyCode::Char('r')]);
    assert_eq!(topics(&app), "quiet busy");
}

#[test]
fn a_filter_is_typed_kept_and_cleared() {
    let mut app = app();
    type_in(&mut app, "/qui");
    assert_eq!(rows(&app).len(), 2);
    assert!(screen(&app)[11].starts_with("filter: qui_"), "{:?}", screen(&app));
    // Letters are the filter's while it is typed: q does not end the screen.
    type_in(&mut app, "q");
    assert_eq!((rows(&app).len(), app.is_over), (1, false));
    press(&mut app, &[KeyCode::Backspace, KeyCode::Enter]);
    assert_eq!(rows(&app).len(), 2);
    press(&mut app, &[KeyCode::Esc]);
    assert_eq!(rows(&app).len(), 3);
}

#[test]
fn a_line_stays_chosen_while_others_pass_it() {
    let mut app = app();
    let start = Instant::now();
    press(&mut app, &[KeyCode::Home]);
    assert_eq!(app.shown().1, Some(0), "busy");
    app.saw(look(start, 0, 6000));
    app.saw(look(start + Duration::from_secs(1), 9000, 6000));
    assert_eq!(rows(&app)[1].split(' ').next(), Some("quiet"));
    assert_eq!(app.shown().1, Some(1), "busy is still chosen");
}

#[test]
fn nothing_changes_while_paused() {
    let mut app = app();
    let before = rows(&app);
    press(&mut app, &[KeyCode::Char('p')]);
    app.saw(look(Instant::now(), 99, 99_999));
    assert_eq!(rows(&app), before);
    assert!(screen(&app)[11].starts_with("paused"));
    press(&mut app, &[KeyCode::Char('p')]);
    app.saw(look(Instant::now(), 99, 99_999));
    assert_ne!(rows(&app), before);
}

#[test]
fn a_cluster_that_does_not_respond_leaves_what_was_seen() {
    let mut app = app();
    let before = rows(&app);
    app.failed("the cluster did not respond".into());
    assert_eq!(rows(&app), before);
    assert_eq!(screen(&app)[11], "the cluster did not respond; showing the last data received");
    app.saw(look(Instant::now(), 4, 6000));
    assert!(screen(&app)[11].starts_with("tab view"));
}

#[test]
fn a_topic_that_was_made_again_has_no_negative_rate() {
    let mut app = app();
    app.saw(look(Instant::now() + Duration::from_secs(9), 0, 0));
    assert_eq!(rows(&app)[1], "busy 2 2 0 2 0 █▁");
}

#[test]
fn the_keys_are_told_and_the_screen_ends() {
    let mut app = app();
    type_in(&mut app, "?");
    assert!(screen(&app).iter().any(|line| line.contains("sort by the next column")));
    // The first key only closes the help.
    type_in(&mut app, "q");
    assert!(!app.is_over && !app.shows_help);
    type_in(&mut app, "q");
    assert!(app.is_over);
    let mut app = self::app();
    app.press(KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL));
    assert!(app.is_over);
}

#[test]
fn a_screen_of_any_size_is_drawn() {
    let mut app = app();
    for (width, height) in [(1, 1), (3, 2), (20, 4), (400, 90)] {
        for keys in ["?", "x", "3"] {
            type_in(&mut app, keys);
            let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
            terminal.draw(|frame| draw(frame, &app)).unwrap();
        }
    }
}
