//! The patterns of a link's filters and waivers.

/// Whether `name` is `pattern`, in which `*` stands for any text.
pub fn matches(pattern: &str, name: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return pattern == name };
    let (middle, suffix) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = name.strip_prefix(prefix).and_then(|name| name.strip_suffix(suffix));
    let skip = |name: &'_ str, part: &str| name.find(part).map(|at| at + part.len());
    between.is_some_and(|between| {
        middle
            .split('*')
            .try_fold(0, |from, part| Some(from + skip(&between[from..], part)?))
            .is_some()
    })
}
