//! Deletes the temporary objects that interrupted checks of the store have left.

use super::Store;
use crate::Result;
use jangbu_boxed::boxed;

/// No check takes this long.
const AGE_MS: i64 = 3_600_000;

impl Store {
    /// Deletes the old objects of [`Store::check`] directly under this prefix.
    #[boxed]
    pub async fn sweep_probes(&self, now_ms: i64) -> Result<()> {
        let mut stale = Vec::new();
        for object in self.list_top().await?.0 {
            if now_ms.saturating_sub(object.last_modified.timestamp_millis()) >= AGE_MS {
                stale.extend(
                    object.location.filename().filter(|name| is_probe(name)).map(str::to_owned),
                );
            }
        }
        self.delete_all(&stale).await
    }
}

fn is_probe(name: &str) -> bool {
    name.strip_prefix("probe-").is_some_and(|nonce| {
        nonce.len() == 16 && nonce.bytes().all(|byte| byte.is_ascii_hexdigit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Fault, Memory, Op};

    #[tokio::test(start_paused = true)]
    async fn only_old_probes_are_swept() {
        let (memory, foreign) = (Memory::new(), ["a/probe-0123456789abcdef", "probe-notes"]);
        let (root, failing) = (memory.store(), memory.view());
        foreign.iter().for_each(|name| memory.write(name, "kept".into()));
        failing.set_hook(|op, _| if op == Op::Delete { Fault::Fail } else { Fault::None });
        failing.store().check().await.unwrap_err();
        let now_ms = root.list("").await.unwrap()[0].modified_ms;
        root.sweep_probes(now_ms).await.unwrap();
        assert_eq!(memory.names().len(), 3);
        root.sweep_probes(now_ms + 2 * AGE_MS).await.unwrap();
        assert_eq!(memory.names(), foreign);
    }
}
