//! Lists objects. On a server each page is a request of its own, so pages without keys are progress too.
//!
//! Invariant: nothing depends on the order of a listing, which S3's directory buckets do not sort.

use std::sync::atomic::Ordering;

use futures_util::TryStreamExt;
use jangbu_boxed::boxed;
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use object_store::{ListResult, ObjectMeta};
use tokio::sync::mpsc;

use super::client::{Backend, failure};
use super::server::UNSUPPORTED;
use super::{Op, Store};
use crate::{Error, Result};

const LISTED_AHEAD: usize = 1024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Includes the listed directory.
    pub name: String,
    pub bytes: u64,
    /// By the store's clock.
    pub modified_ms: i64,
}

impl Store {
    /// The objects in and below `dir`, sorted by name.
    #[boxed]
    pub async fn list(&self, dir: &str) -> Result<Vec<Listed>> {
        let mut listed: Vec<Listed> = Vec::new();
        self.visit(dir, None, &mut |object| listed.push(object)).await?;
        listed.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        Ok(listed)
    }

    /// The names in `dir` that sort after `name`, in no particular order. All names include `dir`, which has no directories.
    #[boxed]
    pub async fn names_after(&self, dir: &str, name: &str) -> Result<Vec<String>> {
        if self.is_directory() {
            return self.file_names_after(dir, name).await;
        }
        let mut names = Vec::new();
        let lacks_offsets = self.server().map(|server| &server.lacks_offsets);
        let is_whole = lacks_offsets.is_some_and(|flag| flag.load(Ordering::Relaxed));
        let after = (!is_whole).then(|| self.path(name));
        let listed = self.visit(dir, after, &mut |object| names.push(object.name)).await;
        match (listed, lacks_offsets) {
            // S3's directory buckets have no `start-after`.
            (Err(Error::Refused { reason, .. }), Some(flag))
                if !is_whole && reason.starts_with(UNSUPPORTED) =>
            {
                names.clear();
                self.visit(dir, None, &mut |object| names.push(object.name)).await?;
                flag.store(true, Ordering::Relaxed);
            }
            (listed, _) => listed?,
        }
        // Emulators ignore the offset.
        names.retain(|found| found.as_str() > name);
        Ok(names)
    }

    /// As [`Store::list`], but in no particular order and in constant memory.
    pub async fn list_each(&self, dir: &str, mut each: impl FnMut(Listed) + Send) -> Result<()> {
        self.visit(dir, None, &mut each).await
    }

    /// The objects and directories directly under this prefix.
    pub(super) async fn list_top(&self) -> Result<(Vec<ObjectMeta>, Vec<Path>)> {
        let (mut objects, mut directories) = (Vec::new(), Vec::new());
        let mut add = |page: ListResult| {
            objects.extend(page.objects);
            directories.extend(page.common_prefixes);
        };
        if let Backend::Server(_) = self.client.backend {
            let options =
                PaginatedListOptions { delimiter: Some("/".into()), ..Default::default() };
            self.visit_pages("", options, &mut add).await?;
        } else {
            let listing = self.request(Op::List, "", 0, |call| async move {
                call.objects.list_with_delimiter(Some(&call.path)).await
            });
            add(listing.await?);
        }
        Ok((objects, directories))
    }

    async fn visit(
        &self,
        dir: &str,
        after: Option<Path>,
        each: &mut (dyn FnMut(Listed) + Send),
    ) -> Result<()> {
        let prefix = self.prefix.to_string();
        let mut pass_on = |object: ObjectMeta| {
            let path: &str = object.location.as_ref();
            let Some(name) = path.strip_prefix(&prefix) else { return };
            each(Listed {
                name: name.trim_start_matches('/').to_owned(),
                bytes: object.size,
                modified_ms: object.last_modified.timestamp_millis(),
            });
        };
        if let Backend::Server(_) = self.client.backend {
            let options =
                PaginatedListOptions { offset: after.map(String::from), ..Default::default() };
            let mut add = |page: ListResult| page.objects.into_iter().for_each(&mut pass_on);
            return self.visit_pages(dir, options, &mut add).await;
        }
        let (sender, mut receiver) = mpsc::channel::<ObjectMeta>(LISTED_AHEAD);
        let listing = self.request(Op::List, dir, 0, move |call| {
            let (sender, after) = (sender.clone(), after.clone());
            async move {
                let mut found = match &after {
                    Some(after) => call.objects.list_with_offset(Some(&call.path), after),
                    None => call.objects.list(Some(&call.path)),
                };
                while let Some(object) = found.try_next().await?
                    && sender.send(object).await.is_ok()
                {
                    call.advance();
                }
                Ok(())
            }
        });
        let visiting = async {
            while let Some(object) = receiver.recv().await {
                pass_on(object);
            }
            Ok(())
        };
        futures_util::future::try_join(listing, visiting).await.map(drop)
    }

    async fn visit_pages(
        &self,
        dir: &str,
        mut options: PaginatedListOptions,
        each: &mut (dyn FnMut(ListResult) + Send),
    ) -> Result<()> {
        loop {
            let page = self.request(Op::List, dir, 0, |call| {
                let options = options.clone();
                async move {
                    let pages = call.pages.ok_or_else(|| failure("the store has no pages"))?;
                    let prefix = Some(format!("{}/", call.path)).filter(|prefix| prefix != "/");
                    pages.list_paginated(prefix.as_deref(), options).await
                }
            });
            let page = page.await?;
            each(page.result);
            match page.page_token.filter(|token| !token.is_empty()) {
                None => return Ok(()),
                token if token == options.page_token => {
                    return Err(self.unavailable(dir, "the listing does not advance"));
                }
                token => options.page_token = token,
            }
        }
    }
}
