//! The names of subjects: which are valid, and which a cluster link reserves.

use crate::limits::NAME_BYTES_MAX;

/// Follows the name of a subject in that of its holding subject, which keeps replaced schemas resolvable.
pub const HOLDING_SUFFIX: &str = ".__jangbu_retained";
/// A link's import into this subject stores no schema, and only raises the last assigned id.
pub const LAST_ID_SUBJECT: &str = "__jangbu_last_id";

/// A subject, without the prefix of the default context.
///
/// # Errors
/// The registry's message, if the name is invalid.
pub fn parse(name: &str) -> Result<&str, String> {
    let name = name.strip_prefix(":.:").unwrap_or(name);
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
        return Err(format!(
            "A subject must have 1 to {NAME_BYTES_MAX} bytes and no control characters"
        ));
    }
    Ok(name)
}
