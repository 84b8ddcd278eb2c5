//! Fits the messages that both ports share to callers who have no command line.
//!
//! A shared message gives its remedy in words, and names a command's flag only in a parenthesis that begins with that flag:
//! `restore under another name (--as)`. The API leaves such parentheses out. A node's settings and whole commands stay.

use serde::{Serialize, Serializer};

const OPENING: &str = " (--";

/// A message, or some messages.
pub(super) trait Messages: Serialize {
    fn without_flags(&self) -> Self;
}

impl Messages for String {
    fn without_flags(&self) -> Self {
        let (mut kept, mut rest) = (Self::new(), self.as_str());
        while let Some((before, flags)) = rest.split_once(OPENING)
            && let Some((_, after)) = flags.split_once(')')
        {
            kept += before;
            rest = after;
        }
        kept + rest
    }
}

impl<T: Messages> Messages for Option<T> {
    fn without_flags(&self) -> Self {
        self.as_ref().map(T::without_flags)
    }
}

impl<T: Messages> Messages for Vec<T> {
    fn without_flags(&self) -> Self {
        self.iter().map(T::without_flags).collect()
    }
}

/// For `serialize_with`, on the fields of a successful response. Errors need nothing.
pub(super) fn plain<S: Serializer>(messages: &impl Messages, to: S) -> Result<S::Ok, S::Error> {
    messages.without_flags().serialize(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_parenthesis_that_begins_with_a_flag_is_left_out() {
        let plain = |text: &str| text.to_owned().without_flags();
        assert_eq!(plain("rename it (--as), or wait (--to 5 is older)."), "rename it, or wait.");
        for kept in ["start it with --authorize", "see (`jangbu serve --http`)", "cut (--as"] {
            assert_eq!(plain(kept), kept);
        }
    }
}
