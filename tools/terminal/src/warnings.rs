//! Checks that `warnings.txt` lists every warning in the sources of the commands, with the reason why it is only advice.
//!
//! A use is a line of code that prints a warning, or that passes one to a function or list that does. Tests and the log
//! of a node (`tracing::warn!`) do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

const LIST: &str = include_str!("../warnings.txt");
const MARKS: [&str; 6] = [
    "output::warning(",
    "\"warning\"",
    "\"warning:",
    "warn(",
    "warnings.push(",
    "warnings.extend(",
];

/// The uses in a source file, each with its line number.
fn uses_in(source: &str) -> Vec<String> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let is_use = |line: &str| {
        !line.starts_with("//")
            && !line.contains("fn warn(")
            && MARKS.iter().any(|mark| line.contains(mark))
    };
    let lines = code.lines().map(str::trim).enumerate();
    lines.filter(|(_, line)| is_use(line)).map(|(at, line)| format!("{}: {line}", at + 1)).collect()
}

/// Adds the uses below `path`, by the path of their file within `tools`.
fn scan(tools: &Path, path: &Path, found: &mut BTreeMap<String, Vec<String>>) {
    let name = path.strip_prefix(tools).unwrap().to_str().unwrap();
    let is_test = path.file_stem().is_some_and(|stem| stem == "tests");
    if is_test || ["examples", "terminal/src/warnings.rs"].contains(&name) {
        return;
    }
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            scan(tools, &entry.unwrap().path(), found);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        found.insert(name.to_owned(), uses_in(&fs::read_to_string(path).unwrap()));
    }
}

/// The number of uses that the list allows in each file.
fn listed() -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    for row in LIST.lines().filter(|row| !row.is_empty() && !row.starts_with('#')) {
        let cells: Vec<&str> = row.splitn(3, " | ").collect();
        assert!(cells.len() == 3 && !cells[2].trim().is_empty(), "not FILE | USES | REASON: {row}");
        *counts.entry(cells[0]).or_default() += cells[1].parse::<usize>().unwrap();
    }
    counts
}

#[test]
fn every_warning_is_listed_as_advice() {
    let tools = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let (listed, mut found) = (listed(), BTreeMap::new());
    scan(tools, tools, &mut found);
    let files: BTreeSet<&str> =
        found.keys().map(String::as_str).chain(listed.keys().copied()).collect();
    let mut differences = Vec::new();
    for file in files {
        let uses = found.get(file).cloned().unwrap_or_default();
        let allowed = listed.get(file).copied().unwrap_or(0);
        if uses.len() != allowed {
            differences.push(format!("{file} has {} uses, and the list {allowed}", uses.len()));
            differences.extend(uses.iter().map(|line| format!("    {line}")));
        }
    }
    assert!(
        differences.is_empty(),
        "tools/terminal/warnings.txt is out of date. List advice there; for a skipped, guessed or unchecked part, \
         refuse or call `incomplete::report`.\n{}",
        differences.join("\n")
    );
}

#[test]
fn comments_and_tests_are_not_uses() {
    let source =
        "// output::warning(a)\nnote(\"warning: b\");\n#[cfg(test)]\nmod tests {\nwarn(c)\n}";
    assert_eq!(uses_in(source), ["2: note(\"warning: b\");"]);
}
