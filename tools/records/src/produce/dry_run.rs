//! `jangbu produce --dry-run`: prints the first records and checks the others, without writing any.
//!
//! It needs no broker. If one responds, the topic's size limit, its retention and the keys of tombstones are checked too.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use jangbu_cli::ProduceArgs;
use jangbu_client::Client;
use jangbu_connection::connect;
use jangbu_formats::read::files::Input;
use jangbu_formats::read::input::{Options, Row};
use jangbu_formats::read::limits::SizeLimit;
use jangbu_formats::read::{batches, open};
use jangbu_terminal::output;
use jangbu_terminal::progress::{Progress, Unit};
use serde_json::{Value, json};

use super::expiry::Expiry;
use super::limits::TopicConfigs;
use super::placement::Placement;

/// The records that are printed. A pipe, which may never end, is read no further.
const SHOWN: u64 = 10;
/// How long to wait for the topic's configs.
const BROKER_WAIT: Duration = Duration::from_secs(2);

pub(super) async fn run(
    args: &ProduceArgs,
    inputs: Vec<Input>,
    mut options: Options,
    as_json: bool,
) -> anyhow::Result<()> {
    let read = options.counter.clone();
    let reached = tokio::time::timeout(BROKER_WAIT, find_topic(args)).await.ok().flatten();
    let (client, configs) = reached.unzip();
    let configs = configs.unwrap_or_default();
    let mut placement = Placement::new(client.as_ref(), args, &configs).await?;
    let expiry = Expiry { topic: &args.topic, configs: &configs };
    // A topic that the load creates keeps its records.
    let mut load = expiry.counter().filter(|_| client.is_some());
    options.set_limit(SizeLimit::new(configs.message_bytes_max(), &options.args));
    open::check(&inputs, &options)?;
    let total = inputs.iter().map(|input| input.bytes).sum::<Option<u64>>();
    let mut batches = batches::read(inputs, options)?;
    let (mut count, mut progress) = (0, None);
    let complete = loop {
        let Some(batch) = batches.recv().await.transpose()? else { break true };
        for row in &batch.rows {
            if count < SHOWN {
                output::line(&describe(&batch.name, row, as_json))?;
            }
            count += 1;
            if let Some(load) = &mut load {
                load.add(row.record.timestamp_ms);
            }
        }
        placement.check(&batch).await?;
        if count >= SHOWN {
            let Some(total) = total else { break false };
            let progress = progress.get_or_insert_with(|| Progress::new(total, Unit::Bytes));
            if progress.is_due() {
                progress.show(read.get(), count);
            }
        }
    };
    if let Some(progress) = progress {
        progress.finish();
    }
    let loss = load.and_then(|load| load.loss());
    if let Some(loss) = &loss {
        output::labelled("note", &expiry.describe(loss), as_json);
    }
    if as_json {
        let summary = json!({
            "topic": args.topic, "dry_run": true, "records": 0, "checked": count, "complete": complete,
            "expired": client.is_some().then(|| loss.map_or(0, |loss| loss.records)),
        });
        return Ok(output::json_line(&summary)?);
    }
    let which = match (complete, count) {
        (true, 1) => "",
        (true, _) => "all ",
        (false, _) => "the first ",
    };
    let count = super::records(count);
    output::note(&format!("dry run: checked {which}{count}; nothing was written"));
    Ok(())
}

/// A client and the topic's configs, if a broker has the topic.
async fn find_topic(args: &ProduceArgs) -> Option<(Client, TopicConfigs)> {
    let client = connect(&args.brokers).await.ok()?;
    client.topic(&args.topic).await.ok()?;
    let configs = TopicConfigs::fetch(&client, &args.topic).await;
    Some((client, configs))
}

fn describe(file: &str, Row { record, partition, line }: &Row, as_json: bool) -> String {
    let (key, value) = (field(record.key.as_ref()), field(record.value.as_ref()));
    let headers: Vec<_> =
        record.headers.iter().map(|it| json!([it.name, field(it.value.as_ref())])).collect();
    if as_json {
        let object = json!({
            "file": file, "line": line, "partition": partition, "timestamp": record.timestamp_ms,
            "key": key, "value": value, "headers": headers,
        });
        return object.to_string();
    }
    let mut text = format!("{file}:{line}");
    let headers = if headers.is_empty() { Value::Null } else { headers.into() };
    let fields = [
        ("partition", json!(partition)),
        ("timestamp", json!(record.timestamp_ms)),
        ("headers", headers),
        ("key", key),
    ];
    for (name, field) in fields.iter().filter(|(_, field)| !field.is_null()) {
        text += &format!("  {name}={field}");
    }
    let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    output::visible(&format!("{text}  {value}"))
}

/// A key or value as `consume --json` prints it.
fn field(bytes: Option<&Bytes>) -> Value {
    bytes.map_or(Value::Null, |bytes| match std::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => json!({ "base64": STANDARD.encode(bytes) }),
    })
}
