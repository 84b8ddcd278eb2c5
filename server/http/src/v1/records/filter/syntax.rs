//! Parses CEL, lists the names that a filter may use, and words what is wrong with an expression.

use cel::IdedExpr;
use cel::parser::PrattParser;

/// The nesting of an expression, after its macros are expanded.
pub(super) const DEPTH_MAX: u16 = 32;

pub(super) const TYPES: [&str; 10] =
    ["bool", "bytes", "double", "int", "list", "map", "null_type", "string", "type", "uint"];

/// The time and result size of each function and method are linear in its arguments, as the meter assumes.
pub(super) const FUNCTIONS: [&str; 12] = [
    "bool",
    "bytes",
    "double",
    "duration",
    "dyn",
    "int",
    "matches",
    "size",
    "string",
    "timestamp",
    "type",
    "uint",
];
pub(super) const METHODS: [&str; 19] = [
    "contains",
    "endsWith",
    "getDate",
    "getDayOfMonth",
    "getDayOfWeek",
    "getDayOfYear",
    "getFullYear",
    "getHours",
    "getMilliseconds",
    "getMinutes",
    "getMonth",
    "getSeconds",
    "lowerAscii",
    "matches",
    "size",
    "startsWith",
    "substring",
    "trim",
    "upperAscii",
];

pub(super) fn parse(source: &str) -> Result<IdedExpr, String> {
    if source.trim().is_empty() {
        return Err("it is empty".to_owned());
    }
    let parser = PrattParser::new().max_recursion_depth(DEPTH_MAX).enable_ident_escape_syntax(true);
    parser.parse(source).map_err(|errors| {
        if errors.errors.iter().any(|error| error.msg.contains("recursion limit")) {
            return too_deep();
        }
        let Some(error) = errors.errors.iter().find(|error| error.pos.0 > 0) else {
            return "it cannot be parsed".to_owned();
        };
        let reason = error.msg.trim_start_matches("Syntax error: ");
        format!("{reason} at line {}, column {}{}", error.pos.0, error.pos.1, hint(source))
    })
}

pub(super) fn too_deep() -> String {
    format!("it is nested deeper than {DEPTH_MAX} levels")
}

/// The CEL spelling of what SQL, jq or a word processor would have.
fn hint(source: &str) -> &'static str {
    let code = without_strings(source);
    let has_word = |word: &str| code.split_whitespace().any(|each| each.eq_ignore_ascii_case(word));
    let comparisons = ["==", "!=", "<=", ">="];
    if code.contains(['“', '”', '‘', '’']) {
        "; strings need straight quotes"
    } else if code.contains("===")
        || comparisons.iter().fold(code.clone(), |code, each| code.replace(each, "")).contains('=')
    {
        "; compare with =="
    } else if has_word("and") || has_word("or") || has_word("not") {
        "; the logical operators are &&, || and !"
    } else if !code.is_ascii() || code.contains(".in") {
        r#"; write value["name"] for a field whose name is no identifier"#
    } else if source.contains('\\') {
        r#"; write a pattern as a raw string, such as r"\d+""#
    } else {
        ""
    }
}

/// The message for a `kind` of name that is not among `known`.
pub(super) fn unknown(source: &str, kind: &str, name: &str, known: &[&str]) -> String {
    let similarity = |each: &str| strsim::jaro_winkler(&each.to_lowercase(), &name.to_lowercase());
    let closest = known.iter().max_by(|a, b| similarity(a).total_cmp(&similarity(b)));
    let advice = match closest.filter(|closest| similarity(closest) > 0.85) {
        _ if kind == "variable" && follows_hyphen(source, name) => {
            r#"write value["a-b"] for a field with a hyphen"#.to_owned()
        }
        Some(closest) => format!("did you mean '{closest}'?"),
        None if kind == "variable" => format!(
            "write value.{} for a field, or quote a string; the variables are {}",
            name.trim_start_matches('.'),
            known.join(", ")
        ),
        None => format!("the {kind}s are {}", known.join(", ")),
    };
    format!("unknown {kind} '{name}'{}; {advice}", position(source, name, kind == "method"))
}

fn is_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

/// Whether the identifier `name` occurs right after a hyphen, other than in a call.
pub(super) fn follows_hyphen(source: &str, name: &str) -> bool {
    let code = without_strings(source);
    let mut rests = code.split('-').skip(1).filter_map(|part| part.strip_prefix(name));
    rests.any(|rest| !rest.starts_with(is_word) && !rest.trim_start().starts_with('('))
}

/// A variable and the fields below it, as an expression spells them.
pub(super) fn field_name(path: &[String]) -> String {
    let parts = path.iter().enumerate().map(|(depth, name)| match depth {
        0 => name.clone(),
        _ if name.starts_with(|first: char| !first.is_ascii_digit())
            && name.chars().all(is_word) =>
        {
            format!(".{name}")
        }
        _ => format!("[{name:?}]"),
    });
    parts.collect()
}

/// Where `name` first occurs outside strings, after a dot or not. The parser keeps no positions for valid syntax.
pub(super) fn position(source: &str, name: &str, is_member: bool) -> String {
    let code = without_strings(source);
    let before = code.match_indices(name).find_map(|(at, _)| {
        let (before, after) = (&code[..at], &code[at + name.len()..]);
        let is_whole = !before.ends_with(is_word) && !after.starts_with(is_word);
        (is_whole && before.trim_end().ends_with('.') == is_member).then_some(before)
    });
    before.map_or_else(String::new, |before| {
        let column = before.chars().rev().take_while(|each| *each != '\n').count() + 1;
        format!(" at line {}, column {column}", before.matches('\n').count() + 1)
    })
}

/// `source` with a space for each character within quotes.
fn without_strings(source: &str) -> String {
    let (mut quote, mut is_escaped) = (None, false);
    let blank = |each: char| {
        let was_quoted = quote.is_some();
        match each {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = was_quoted,
            '"' | '\'' if !was_quoted => quote = Some(each),
            _ if quote == Some(each) => quote = None,
            _ => {}
        }
        if was_quoted && each != '\n' { ' ' } else { each }
    };
    source.chars().map(blank).collect()
}
