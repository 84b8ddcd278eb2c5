//! Checks a store with a temporary object, and deletes those that interrupted checks have left.

use super::{Store, server};
use crate::{Error, Result, names};
use jangbu_boxed::boxed;

/// No check takes this long.
const AGE_MS: i64 = 3_600_000;
/// Holds the probes on a server, so that they can be listed alone. It cannot be a cluster id.
const DIR: &str = "probes.tmp";
const CONTENTS: &str = "first";

impl Store {
    /// Tries the requests that backups rely on, after creating the directory. A read-only handle only lists.
    #[boxed]
    pub async fn check(&self) -> Result<()> {
        if self.is_read_only {
            return self.ping().await;
        }
        self.create_directory().await?;
        // First, because some servers create a missing bucket on a PUT.
        self.ping().await?;
        let dir = if self.server().is_some() { format!("{DIR}/") } else { String::new() };
        let name = format!("{dir}probe-{:016x}", names::new_id(0).nonce);
        self.create(&name, CONTENTS).await?;
        let tried = self.try_requests(&name).await;
        tried.and(self.discard(&name).await)
    }

    async fn try_requests(&self, name: &str) -> Result<()> {
        match self.create(name, "second").await {
            Err(Error::Exists { .. }) => {}
            Err(error) => return Err(error),
            Ok(()) => return Err(self.refused("", server::NO_CONDITIONAL_PUT)),
        }
        if self.server().is_none() {
            return Ok(());
        }
        if self.get_range(name, 1..3).await? != CONTENTS.as_bytes()[1..3] {
            return Err(self.refused("", "the server does not support Range, which backups need"));
        }
        // The newest manifest is found by a listing after a name, which need not exist.
        let listed = self.names_after(DIR, &format!("{DIR}/probe-")).await?;
        if !listed.iter().any(|found| found == name) {
            let reason =
                "the server's listings omit a new object; backups need consistent listings";
            return Err(self.refused("", reason));
        }
        Ok(())
    }

    /// Deletes the old objects of [`Store::check`] under this prefix.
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
        if self.server().is_some() {
            let old = self.list(DIR).await?.into_iter().filter(|object| {
                now_ms.saturating_sub(object.modified_ms) >= AGE_MS
                    && object.name.rsplit('/').next().is_some_and(is_probe)
            });
            stale.extend(old.map(|object| object.name));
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
