//! Parses the command line, and tells users of rpk, kcat and Kafka's scripts what replaces a command or flag of theirs.
//!
//! Not here: the spellings that mean the same in jangbu, which are aliases at their flags.

use std::ffi::OsString;

use clap::CommandFactory;
use clap::error::{ContextKind, ContextValue, ErrorKind};

use crate::{Cli, Command, overwrite};

/// A word that the command line must have (or none), the words that clap refuses there, and the advice.
const TIPS: [(&str, &[&str], &str); 26] = [
    ("", &["-C", "-G"], "to consume, run `jangbu consume TOPIC`"),
    ("", &["-P"], "to produce, run `jangbu produce TOPIC`"),
    ("", &["-L"], "for metadata, run `jangbu cluster status` and `jangbu topic list`"),
    (
        "",
        &["-b", "--brokers", "--bootstrap-server"],
        "the brokers follow the command, as in `jangbu topic list -b HOST:PORT`",
    ),
    (
        "",
        &["-X"],
        "use -b for the brokers, and --user, --tls or --command-config FILE for client properties",
    ),
    ("consume", &["-t", "--topic"], "the topic is an argument: `jangbu consume TOPIC`"),
    ("produce", &["-t", "--topic"], "the topic is an argument: `jangbu produce TOPIC`"),
    ("topic", &["-t", "--topic"], "the topic is an argument, as in `jangbu topic describe TOPIC`"),
    ("consume", &["-D", "-O", "-Z"], "use a template, such as -f '%o %k %s\\n'"),
    ("consume", &["-s", "--use-schema-registry"], "--decode decodes with the schema registry"),
    (
        "consume",
        &["--offset --group", "--group --offset"],
        "a group continues at its committed offsets, and --from-beginning sets the start without one; to move it, run `jangbu group reset`",
    ),
    (
        "consume",
        &["--until --group", "--group --until"],
        "a group would commit past the records that a time range leaves out; use --until-offset, or omit --group",
    ),
    (
        "consume",
        &["--until --follow", "--follow --until"],
        "a later record can have an earlier timestamp, so a time range would never end; omit --follow",
    ),
    ("consume", &["--format"], "for a template, use -f"),
    ("create", &["-1"], "omit the flag for the broker's default"),
    ("produce", &["-k"], "--key names a column, and -K the separator between key and value"),
    (
        "topic",
        &["add-partitions"],
        "run `jangbu topic grow TOPIC --partitions TOTAL`, with the new total",
    ),
    ("topic", &["alter-config"], "run `jangbu config set topic TOPIC KEY=VALUE`"),
    ("topic", &["trim-prefix"], "run `jangbu topic trim TOPIC --before-offset OFFSET`"),
    ("group", &["seek"], "run `jangbu group reset GROUP --topic TOPIC --to-earliest`"),
    ("cluster", &["quota", "quotas"], "run `jangbu quota`"),
    ("cluster", &["config"], "run `jangbu config describe broker every`"),
    ("", &["security"], "run `jangbu user` or `jangbu acl`"),
    ("", &["registry"], "run `jangbu schema`"),
    (
        "quota",
        &["alter", "--add", "--delete", "--client-id", "--ip", "--entity-type", "--entity-name"],
        "run `jangbu quota set --name client-id=NAME KEY=VALUE`, or `jangbu quota delete`",
    ),
    (
        "config",
        &["user", "users", "client", "clients", "client-id", "ip", "ips"],
        "for quotas, run `jangbu quota set --name user=NAME KEY=VALUE`",
    ),
];

/// Parses the arguments of this process, or prints the help or an error and exits.
pub fn parse() -> Cli {
    try_parse(std::env::args_os().collect()).unwrap_or_else(|error| error.exit())
}

fn try_parse(mut words: Vec<OsString>) -> Result<Cli, clap::Error> {
    let mut error = match overwrite::parse(&words) {
        Ok(Cli { command: Command::Consume(args), .. }) if let Some(text) = args.conflict() => {
            return Err(clap::Error::raw(ErrorKind::ArgumentConflict, format!("{text}\n")));
        }
        Ok(cli) => return Ok(cli),
        Err(error) => error,
    };
    if let Some(variable) = invalid_variable(&error, &words) {
        error.insert(ContextKind::InvalidArg, ContextValue::String(variable));
    }
    let Some(refused) = refused(&error) else { return Err(error) };
    // rpk has these two below `topic`.
    if matches!(&*refused, "consume" | "produce")
        && let Some(at) = words.windows(2).position(|it| it[0] == "topic" && it[1] == *refused)
    {
        words.remove(at);
        return try_parse(words);
    }
    let tip = TIPS.iter().find(|(command, foreign, _)| {
        foreign.contains(&&*refused)
            && (command.is_empty() || words.iter().any(|word| word == command))
    });
    if let Some((.., tip)) = tip {
        error.remove(ContextKind::SuggestedArg);
        error.remove(ContextKind::SuggestedSubcommand);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*tip).into()]));
    }
    Err(error)
}

/// The variable that an invalid value came from, which clap reports under the name of its flag.
fn invalid_variable(error: &clap::Error, words: &[OsString]) -> Option<String> {
    let value = error.get(ContextKind::InvalidValue)?.to_string();
    let named = error.get(ContextKind::InvalidArg)?.to_string();
    let long = named.strip_prefix("--")?.split([' ', '=', '[']).next()?;
    let words: Vec<_> = words.iter().skip(1).map(|word| word.to_string_lossy()).collect();
    let root = Cli::command();
    let mut commands = vec![&root];
    for word in &words {
        commands.extend(commands[commands.len() - 1].find_subcommand(&**word));
    }
    let mut flags = commands.iter().rev().flat_map(|command| command.get_arguments());
    let flag = flags.find(|flag| flag.get_long() == Some(long))?;
    let is_flag = |word: &str| {
        word.split('=').next().and_then(|it| it.strip_prefix("--")) == Some(long)
            || flag.get_short().is_some_and(|short| word.starts_with(&format!("-{short}")))
    };
    let variable = flag.get_env()?;
    let is_source = std::env::var_os(variable)?.to_string_lossy().contains(&value);
    (is_source && !words.iter().any(|word| is_flag(word)))
        .then(|| format!("{} (--{long})", variable.to_string_lossy()))
}

/// The unknown command or flag; for a wrong choice, the flag or else the argument; for a conflict, both flags.
fn refused(error: &clap::Error) -> Option<String> {
    let context = |kind| error.get(kind).map(ToString::to_string);
    match error.kind() {
        ErrorKind::InvalidSubcommand => context(ContextKind::InvalidSubcommand),
        ErrorKind::UnknownArgument => context(ContextKind::InvalidArg),
        ErrorKind::InvalidValue => match context(ContextKind::InvalidArg)?.split_once(' ') {
            Some((flag, _)) => Some(flag.to_owned()),
            None => context(ContextKind::InvalidValue),
        },
        ErrorKind::ArgumentConflict => {
            let flag = |kind| Some(context(kind)?.split(' ').next()?.to_owned());
            Some(format!("{} {}", flag(ContextKind::InvalidArg)?, flag(ContextKind::PriorArg)?))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Cli, clap::Error> {
        try_parse(format!("jangbu {line}").split(' ').map(OsString::from).collect())
    }

    #[test]
    fn consume_is_also_found_below_topic() {
        let Command::Consume(args) = parse("--json topic consume topic -n 1").unwrap().command
        else {
            panic!("not consume");
        };
        assert_eq!((&*args.topic, args.count), ("topic", Some(1)));
    }

    #[test]
    fn a_foreign_command_or_flag_is_refused_with_its_replacement() {
        for (line, tip) in [
            ("-C -t t", "jangbu consume TOPIC"),
            ("-b a:1 topic list", "follow the command"),
            ("topic consume -t t", "jangbu consume TOPIC"),
            ("consume t --format %v", "use -f"),
            ("consume t -o beginning -g a", "--from-beginning sets"),
            ("consume t -g a -o beginning", "--from-beginning sets"),
            ("consume t -o :end --follow", "stops at the end"),
            ("topic list -X brokers=a", "--command-config"),
            ("topic add-partitions t -n 1", "new total"),
            ("config set user ada producer_byte_rate=1", "jangbu quota set"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.to_string().contains(tip) && error.exit_code() == 2, "{line}: {error}");
        }
    }
}
