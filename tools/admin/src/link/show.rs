//! Prints links, their topics and their cuts.

use std::io;
use std::time::Duration;

use jangbu_base::protocol::link_findings::{Described, sentence};
use jangbu_base::protocol::link_status::{
    Lag, known_lag, link_state, part_name, problems, topic_problem, topic_state,
};
use jangbu_terminal::output::{self, counted, grouped};
use jangbu_wire::protobuf::links::{
    Check, Cut, Finding, PartitionStatus, Response, State, Status, TopicStatus,
};
use serde_json::{Map, Value, json};

const UNKNOWN: &str = "-";

fn seconds(ms: u64) -> f64 {
    Duration::from_millis(ms).as_secs_f64()
}

pub(super) fn source(link: &Status) -> &str {
    link.spec.as_ref().map_or("", |spec| &spec.source)
}

pub(super) fn json(link: &Status) -> Value {
    let topics = link.topics.iter().map(|topic| {
        let lag = Lag::of(&topic.partitions);
        json!({
            "topic": topic.name,
            "state": topic_state(link, topic),
            "lag_records": lag.records,
            "lag_seconds": seconds(lag.ms),
            "problem": topic_problem(topic),
            "partitions": Vec::from_iter(topic.partitions.iter().map(partition_json)),
        })
    });
    let check = |it: &Check| (part_name(it.part()), json!(it.age_ms.map(seconds)));
    let lag = Lag::of_link(link);
    json!({
        "link": link.name,
        "source": source(link),
        "source_cluster_id": link.source_cluster_id,
        "state": link_state(link),
        "lag_records": lag.records,
        "lag_seconds": seconds(lag.ms),
        "problems": problems(link),
        "not_protected": described(&link.findings),
        "checked": Map::from_iter(link.checks.iter().map(check)),
        "topics": Vec::from_iter(topics),
    })
}

/// The link after a change, a dry run or a refusal, with what the broker has found.
pub(super) fn outcome(name: &str, response: &Response) -> Value {
    let mut value = response.links.first().map_or_else(|| json!({ "link": name }), json);
    value["findings"] = described(&response.findings);
    value["obstacles"] = described(&response.obstacles);
    value["refusals"] = response.obstacles.iter().map(sentence).collect();
    value
}

fn described(findings: &[Finding]) -> Value {
    json!(Vec::from_iter(findings.iter().map(Described::from)))
}

fn partition_json(partition: &PartitionStatus) -> Value {
    let cut = |cut: &Cut| {
        let aborted = cut
            .aborted
            .iter()
            .map(|it| json!({ "producer_id": it.producer_id, "first_offset": it.first_offset }));
        json!({
            "offset": cut.offset,
            "source_end_offset": cut.source_end,
            "aborted_count": cut.aborted_count,
            "aborted_transactions": Vec::from_iter(aborted),
        })
    };
    json!({
        "partition": partition.index,
        "end_offset": partition.end,
        "source_end_offset": partition.source_end,
        "lag_records": known_lag(partition),
        "lag_seconds": seconds(partition.lag_ms),
        "error": Some(&partition.error).filter(|error| !error.is_empty()),
        "cut": partition.cut.as_ref().map(cut),
    })
}

fn lag_cells(Lag { records, ms }: Lag) -> [String; 2] {
    [records.map_or(UNKNOWN.to_owned(), grouped), format!("{:.1}", seconds(ms))]
}

fn offset_cell(offset: Option<i64>) -> String {
    offset.map_or(UNKNOWN.to_owned(), |offset| offset.to_string())
}

fn partitions(link: &Status) -> impl Iterator<Item = (&TopicStatus, &PartitionStatus)> {
    link.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)))
}

pub(super) fn status(
    links: &[Status],
    has_topics: bool,
    has_partitions: bool,
    as_json: bool,
) -> io::Result<()> {
    if as_json {
        return links.iter().try_for_each(|link| output::json_line(&json(link)));
    } else if links.is_empty() {
        output::note("no links found; create one with `jangbu link create NAME --source BROKERS`");
        return Ok(());
    }
    let rows = links.iter().map(|link| {
        let failed = link.topics.iter().filter(|topic| topic.state() == State::Failed).count();
        let names = [&link.name, source(link), link_state(link)].map(str::to_owned);
        [
            &names[..],
            &[link.topics.len(), failed].map(|it| it.to_string()),
            &lag_cells(Lag::of_link(link)),
        ]
        .concat()
    });
    output::table(
        &["LINK", "SOURCE", "STATE", "TOPICS", "FAILED", "LAG", "LAG SECONDS"],
        &Vec::from_iter(rows),
    )?;
    for link in links {
        if has_topics {
            output::line("")?;
            if has_partitions { list_partitions(link) } else { list_topics(link) }?;
        }
        list_findings(link, &[])?;
        if has_topics {
            list_checks(link)?;
        }
    }
    Ok(())
}

fn list_findings(link: &Status, except: &[Finding]) -> io::Result<()> {
    link.findings.iter().filter(|it| !except.contains(it)).map(sentence).try_for_each(|text| {
        output::line(&output::visible(&format!("not protected by link {}: {text}", link.name)))
    })
}

fn list_checks(link: &Status) -> io::Result<()> {
    let check = |it: &Check| {
        let age = it.age_ms.map_or("not yet".to_owned(), |ms| format!("{} s ago", ms / 1000));
        format!("{} {age}", part_name(it.part()))
    };
    match Vec::from_iter(link.checks.iter().map(check)).join(", ") {
        checks if checks.is_empty() => Ok(()),
        checks => output::line(&format!("last checked: {checks}")),
    }
}

/// The caller prints the obstacles.
pub(super) fn dry_run(Response { links, obstacles, .. }: &Response) -> io::Result<()> {
    let Some(link) = links.first() else { return Ok(()) };
    list_topics(link)?;
    list_findings(link, obstacles)?;
    list_checks(link)?;
    let is_protected = link.findings.is_empty() && obstacles.is_empty();
    let found = if is_protected { "everything is protected up to the lag; " } else { "" };
    output::line(&format!("dry run: {found}nothing was changed"))
}

fn list_topics(link: &Status) -> io::Result<()> {
    let rows = link.topics.iter().map(|topic| {
        let first = [
            topic.name.clone(),
            topic_state(link, topic).to_owned(),
            topic.partitions.len().to_string(),
        ];
        [
            &first[..],
            &lag_cells(Lag::of(&topic.partitions)),
            &[topic_problem(topic).unwrap_or_default()],
        ]
        .concat()
    });
    output::table(
        &["TOPIC", "STATE", "PARTITIONS", "LAG", "LAG SECONDS", "PROBLEM"],
        &Vec::from_iter(rows),
    )
}

fn list_partitions(link: &Status) -> io::Result<()> {
    let rows = partitions(link).map(|(topic, it)| {
        let first = [topic.name.clone(), it.index.to_string(), topic_state(link, topic).to_owned()];
        let problem = if topic.reason.is_empty() { &it.error } else { &topic.reason };
        [
            &first[..],
            &[it.end, it.source_end].map(offset_cell),
            &lag_cells(Lag::of([it])),
            std::slice::from_ref(problem),
        ]
        .concat()
    });
    let header =
        ["TOPIC", "PARTITION", "STATE", "END", "SOURCE END", "LAG", "LAG SECONDS", "PROBLEM"];
    output::table(&header, &Vec::from_iter(rows))
}

/// A promotion that has lost nothing needs no list.
pub(super) fn cuts(link: &Status, is_failover: bool) -> io::Result<()> {
    let (mut rows, mut aborted) = (Vec::new(), Vec::new());
    let listed = partitions(link).filter(|(topic, _)| is_failover || topic.is_failover);
    for (topic, partition, cut) in
        listed.filter_map(|(topic, it)| Some((topic, it, it.cut.as_ref()?)))
    {
        // The source may have had more than it last confirmed.
        let lag = match known_lag(partition).map(grouped) {
            Some(count) if partition.is_unconfirmed => format!("at least {count}"),
            count => count.unwrap_or_else(|| "unknown".to_owned()),
        };
        let source_end = offset_cell(partition.source_end.or(cut.source_end));
        rows.push(vec![
            topic.name.clone(),
            partition.index.to_string(),
            cut.offset.to_string(),
            source_end,
            lag,
        ]);
        let place = format!("{}-{}", topic.name, partition.index);
        aborted.extend(cut.aborted.iter().map(|it| {
            format!(
                "aborted the transaction of producer {} in {place}, from offset {}",
                it.producer_id, it.first_offset
            )
        }));
        let more = (cut.aborted_count as usize).saturating_sub(cut.aborted.len());
        aborted.extend(
            (more > 0)
                .then(|| format!("aborted {} in {place}", counted(more, "later transaction"))),
        );
    }
    if !rows.is_empty() {
        output::table(
            &["TOPIC", "PARTITION", "CUT", "LAST KNOWN SOURCE END", "NOT COPIED"],
            &rows,
        )?;
    }
    aborted.iter().try_for_each(|line| output::line(line))?;
    let earlier = link.topics.iter().filter(|topic| !is_failover && topic.is_failover).count();
    let done = if is_failover { "failed over" } else { "promoted" };
    let topics = counted(link.topics.len() - earlier, "topic");
    let others = if earlier > 0 { format!(" ({earlier} without a check)") } else { String::new() };
    output::line(&format!(
        "{done} {topics} of link {}{others}; producers can now write here",
        link.name
    ))
}
