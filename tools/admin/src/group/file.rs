//! Offsets in files: `jangbu group export`, and the input of `jangbu group reset --from-file`.
//!
//! Not here: the format (`server/external/src/positions.rs`).

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use jangbu_cli::group::{ExportArgs, ResetArgs};
use jangbu_client::TopicPartition;
use jangbu_connection::connect;
use jangbu_external::positions::{self, FILE_BYTES_MAX, Invalid, Positions};
use jangbu_terminal::explain::{BadRow, BadUsage};
use jangbu_terminal::progress::{Progress, Unit};
use jangbu_terminal::{incomplete, output};
use jangbu_wire::text;
use serde_json::json;

use super::{Offsets, missing};

/// The offsets of one group.
pub(super) type Targets = BTreeMap<TopicPartition, i64>;

pub(super) async fn export(args: &ExportArgs, json: bool) -> anyhow::Result<()> {
    let client = connect(&args.brokers).await?;
    let is_all = args.groups.is_empty();
    let names = match is_all {
        true => client.list_groups().await?.into_iter().map(|group| group.id).collect(),
        false => args.groups.clone(),
    };
    let mut progress = Progress::new(names.len() as u64, Unit::Items("groups read"));
    let mut groups = BTreeMap::new();
    for (done, name) in (0..).zip(names) {
        let group = client.describe_group(&name).await?;
        let offsets = Offsets::of(&client, &group).await?.committed;
        if !offsets.is_empty() {
            groups.insert(name, offsets);
        } else if !is_all {
            ensure!(!group.is_missing(), missing(&name));
            bail!("group {name} has no committed offsets");
        }
        if progress.is_due() {
            progress.show(done, done);
        }
    }
    progress.finish();
    ensure!(!groups.is_empty(), "no group has committed offsets");
    print(groups, args.groups.len() == 1, json)
}

/// Prints a file. That of `one` group does not name it.
pub(super) fn print(
    mut groups: BTreeMap<String, Targets>,
    one: bool,
    json: bool,
) -> anyhow::Result<()> {
    if json {
        for (group, offsets) in &groups {
            for (TopicPartition { topic, partition }, offset) in offsets {
                let line = json!({ "group": group, "topic": &**topic, "partition": partition, "offset": offset });
                output::json_line(&line)?;
            }
        }
        return Ok(());
    }
    // Kafka's format has no escape for a formula.
    for (group, _) in
        groups.extract_if(.., |id, _| !one && id.starts_with(['=', '+', '-', '@', '\t', '\r']))
    {
        let text = format!(
            "group {group} is left out, because a spreadsheet would run its name as a formula; export it alone"
        );
        incomplete::report(&output::visible(&text), json);
    }
    let plain = |offsets: Targets| -> positions::Offsets {
        offsets
            .into_iter()
            .map(|(at, offset)| ((at.topic.to_string(), at.partition), offset))
            .collect()
    };
    let positions = match one {
        true => Positions::One(groups.into_values().flat_map(plain).collect()),
        false => Positions::ByGroup(groups.into_iter().map(|(id, it)| (id, plain(it))).collect()),
    };
    Ok(output::document(positions.to_csv().trim_end())?)
}

/// The lines of a file that the command line selects, by group.
pub(super) fn read(path: &Path, args: &ResetArgs) -> anyhow::Result<BTreeMap<String, Targets>> {
    let (name, text) = match path == Path::new("-") {
        true => ("standard input".to_owned(), text::read(io::stdin(), FILE_BYTES_MAX)),
        false => (
            path.display().to_string(),
            File::open(path).and_then(|file| text::read(file, FILE_BYTES_MAX)),
        ),
    };
    let text = text.with_context(|| format!("cannot read {name}"))?;
    let bad = |Invalid { line, reason }| BadRow::new(&name, line, reason);
    let groups = match (Positions::parse(&text).map_err(bad)?, &args.group) {
        (positions, Some(group)) => {
            [(group.clone(), positions.of_group(group).map_err(bad)?)].into()
        }
        (Positions::ByGroup(groups), None) => groups,
        (Positions::One(_), None) => bail!(BadUsage("the file names no group; specify GROUP")),
    };
    let is_selected = |((topic, partition), _): &((String, i32), i64)| {
        let mut named = args.topics.iter().filter(|it| it.topic == *topic);
        args.topics.is_empty()
            || named.any(|it| it.only.as_ref().is_none_or(|only| only.contains(partition)))
    };
    let selected = |(group, offsets): (String, positions::Offsets)| {
        let lines = offsets.into_iter().filter(is_selected);
        let targets: Targets =
            lines.map(|((topic, at), offset)| (TopicPartition::new(topic, at), offset)).collect();
        (!targets.is_empty()).then_some((group, targets))
    };
    let groups: BTreeMap<_, _> = groups.into_iter().filter_map(selected).collect();
    ensure!(!groups.is_empty(), BadRow::new(&name, 0, "the file has no offsets for --topic"));
    Ok(groups)
}
