//! Compiles schemas with the library and caches the result per thread.
//!
//! The library's validator can be neither shared nor sent between threads, and its schema keeps every name that it
//! meets in a payload. So each thread compiles what it uses, and drops an entry that has grown or panicked.

use std::cell::RefCell;
use std::collections::HashMap;
use std::sync::{Arc, Weak};

use xsd_schema::parser::frames::ComplexContentResult;
use xsd_schema::validation::{SchemaValidator, ValidationFlags};
use xsd_schema::{
    RegexCompat, SchemaError, SchemaLoader, SchemaResolver, SchemaResult, SchemaSet,
    SchemaSetBuilder, XsdVersion,
};

use super::pattern::{self, Matcher};
use super::sources::{SCHEME, Sources};

/// The estimated memory of one thread's compiled schemas. The one in use stays even if it is larger.
const CACHE_BYTES_MAX: usize = 64 << 20;
/// The names from payloads that one compiled schema keeps.
const GROWTH_BYTES_MAX: usize = 256 << 10;

/// The matchers of a schema, by the translation that the library has in their place.
pub(super) type Matchers = HashMap<String, Matcher>;

#[ouroboros::self_referencing]
struct Compiled {
    set: SchemaSet,
    #[borrows(set)]
    #[covariant]
    validator: SchemaValidator<'this>,
}

struct Entry {
    /// Keeps the address from being reused.
    sources: Weak<Sources>,
    compiled: Compiled,
    matchers: Matchers,
    bytes: usize,
    name_bytes_max: usize,
}

thread_local! {
    /// The most recently used entry is last.
    static CACHE: RefCell<Vec<Entry>> = const { RefCell::new(Vec::new()) };
}

/// Checks that the library accepts a schema.
pub(super) fn check(sources: &Sources) -> Result<(), String> {
    contain(|| compile(sources))?.map(drop)
}

/// Runs `task` with the compiled schema.
pub(super) fn with<T>(
    sources: &Arc<Sources>,
    task: impl FnOnce(&SchemaSet, &SchemaValidator<'_>, &Matchers) -> T,
) -> Result<T, String> {
    let cached = CACHE.with_borrow_mut(|cache| {
        let index = cache.iter().rposition(|each| each.sources.as_ptr() == Arc::as_ptr(sources))?;
        Some(cache.remove(index))
    });
    let entry = match cached {
        Some(entry) => entry,
        None => admit(sources)?,
    };
    let set = entry.compiled.borrow_set();
    let result = contain(|| task(set, entry.compiled.borrow_validator(), &entry.matchers))?;
    if set.name_table.heap_bytes() <= entry.name_bytes_max {
        CACHE.with_borrow_mut(|cache| cache.push(entry));
    }
    Ok(result)
}

/// Frees memory for a schema and compiles it.
fn admit(sources: &Arc<Sources>) -> Result<Entry, String> {
    let bytes = sources.compiled_bytes + GROWTH_BYTES_MAX;
    CACHE.with_borrow_mut(|cache| {
        cache.retain(|each| each.sources.strong_count() > 0);
        let mut total = bytes + cache.iter().map(|each| each.bytes).sum::<usize>();
        while total > CACHE_BYTES_MAX && !cache.is_empty() {
            total -= cache.remove(0).bytes;
        }
    });
    let compiled = contain(|| compile(sources))??;
    let matcher = |(original, translated): (&String, &String)| {
        Some((translated.clone(), pattern::matcher(original)?))
    };
    let matchers: Option<_> = sources.uncounted.iter().map(matcher).collect();
    let matchers = matchers.ok_or("a pattern cannot be compiled")?;
    // The table's arrays double, so a single new name can double its size.
    let name_bytes_max = 2 * compiled.borrow_set().name_table.heap_bytes() + GROWTH_BYTES_MAX;
    Ok(Entry { sources: Arc::downgrade(sources), compiled, matchers, bytes, name_bytes_max })
}

/// Turns a panic of the library into an error. The caller drops whatever `task` used.
fn contain<T>(task: impl FnOnce() -> T) -> Result<T, String> {
    jangbu_panics::contain(task)
        .map_err(|_| "the XML Schema library failed on this input".to_owned())
}

fn compile(sources: &Sources) -> Result<Compiled, String> {
    if let Some(reason) = &sources.incomplete {
        return Err(reason.clone());
    }
    let texts: Vec<String> = sources.documents.iter().map(|each| each.rewritten()).collect();
    let main = format!("{SCHEME}{}", texts.len() - 1);
    let resolver = SchemaResolver::with_loader(Box::new(Loader(texts)));
    let mut builder = SchemaSetBuilder::with_resolver(resolver, XsdVersion::V1_0);
    // The patterns are translated already, so the strict syntax check does not apply.
    builder.set_regex_compatibility(RegexCompat::LenientMs);
    let built = builder.add("", &main).and_then(SchemaSetBuilder::compile);
    let mut set = built.map_err(|error| describe(sources, &error))?.into_schema_set();
    let failure = set.directive_failures().first().map(|failure| failure.error());
    if let Some(error) = failure.or(set.parsing_errors.first()) {
        return Err(describe(sources, error));
    }
    compile_content_patterns(&mut set)?;
    let compiled = Compiled::new(set, |set| SchemaValidator::new(set, ValidationFlags::empty()));
    let failures = compiled.borrow_validator().content_model_failures();
    match failures.iter().map(|(_, reason)| reason).min() {
        Some(reason) => Err(format!("a content model cannot be compiled: {reason}")),
        None => Ok(compiled),
    }
}

/// The library would compile the patterns of a `simpleContent` restriction again for each value.
fn compile_content_patterns(set: &mut SchemaSet) -> Result<(), String> {
    for data in set.arenas.entries_mut().complex_types.values_mut() {
        if let ComplexContentResult::Simple(content) = &mut data.content {
            let compiled =
                content.facets.compile_patterns(XsdVersion::V1_0, RegexCompat::LenientMs);
            compiled.map_err(|error| error.to_string())?;
        }
    }
    Ok(())
}

/// The library's message with the names and patterns that the user wrote.
fn describe(sources: &Sources, error: &SchemaError) -> String {
    let message = restore_patterns(sources, &error.to_string());
    let mut pieces = message.split(SCHEME);
    let mut out = pieces.next().unwrap_or("").to_owned();
    for piece in pieces.take(8) {
        let rest = piece.trim_start_matches(|c: char| c.is_ascii_digit());
        let index = piece[..piece.len() - rest.len()].parse::<usize>().ok();
        let source = index.and_then(|index| sources.documents.get(index));
        out.push_str(source.map_or(SCHEME, |source| &source.name));
        out.push_str(if source.is_some() { rest } else { piece });
    }
    out
}

/// Replaces the translated patterns in a message of the library by their originals.
pub(super) fn restore_patterns(sources: &Sources, message: &str) -> String {
    let mut out = String::new();
    let mut rest = message;
    while let Some(start) = rest.find("(?:") {
        let end = rest[start..].find(['\'', ' ', '"']).map_or(rest.len(), |length| start + length);
        let quoted = &rest[start..end];
        out.push_str(&rest[..start]);
        out.push_str(sources.patterns.get(quoted).map_or(quoted, String::as_str));
        rest = &rest[end..];
    }
    out + rest
}

/// Serves `memory:INDEX`.
#[derive(Debug)]
struct Loader(Vec<String>);

impl Loader {
    fn get(&self, location: &str) -> Option<&String> {
        self.0.get(location.strip_prefix(SCHEME)?.parse::<usize>().ok()?)
    }
}

impl SchemaLoader for Loader {
    fn load(&self, location: &str) -> SchemaResult<String> {
        let missing = || SchemaError::resolution(format!("{location} is not among the references"));
        self.get(location).cloned().ok_or_else(missing)
    }

    fn can_load(&self, location: &str) -> bool {
        self.get(location).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::{Arc, CACHE, CACHE_BYTES_MAX, GROWTH_BYTES_MAX, Sources, with};
    use crate::xml::validate;

    fn open_schema() -> Arc<Sources> {
        let text =
            r#"<schema xmlns="http://www.w3.org/2001/XMLSchema"><element name="r"/></schema>"#;
        Arc::new(Sources::new(text, &[]).unwrap())
    }

    #[test]
    fn names_from_payloads_do_not_accumulate() {
        let sources = open_schema();
        for index in 0..3_000 {
            validate::document(&sources, &format!("<r><n{index:0>500}/></r>")).unwrap();
            let bytes = with(&sources, |set, _, _| set.name_table.heap_bytes()).unwrap();
            assert!(bytes < 2 * GROWTH_BYTES_MAX, "{bytes} bytes after {index} payloads");
        }
    }

    #[test]
    fn the_cache_is_bounded_and_forgets_dropped_schemas() {
        let schemas: Vec<_> = (0..300).map(|_| open_schema()).collect();
        for sources in &schemas {
            validate::document(sources, "<r/>").unwrap();
        }
        let bytes: usize = CACHE.with_borrow(|cache| cache.iter().map(|each| each.bytes).sum());
        assert!((CACHE_BYTES_MAX / 2..=CACHE_BYTES_MAX).contains(&bytes));
        drop(schemas);
        validate::document(&open_schema(), "<r/>").unwrap();
        assert_eq!(CACHE.with_borrow(Vec::len), 1);
    }

    #[test]
    fn a_panic_becomes_an_error_and_the_schema_still_works() {
        let sources = open_schema();
        assert!(with(&sources, |_, _, _| panic!("injected")).is_err());
        validate::document(&sources, "<r/>").unwrap();
    }
}
