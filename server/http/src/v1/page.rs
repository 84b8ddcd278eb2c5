//! Paging and name search for lists.
//!
//! A cursor is a position in the sorted list, so an item that is added or removed between requests shifts later pages.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::error::ApiError;

const LIMIT_DEFAULT: u32 = 100;
const LIMIT_MAX: u32 = 1000;

/// One page of a list.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Page<T> {
    pub(crate) items: Vec<T>,
    /// The number of items on all pages.
    pub(crate) total: usize,
    /// The `cursor` of the next page; null on the last one.
    #[schema(required)]
    pub(crate) next_cursor: Option<String>,
    /// Why the list may be incomplete, such as a broker that did not respond.
    pub(crate) warnings: Vec<String>,
}

/// Which page is wanted.
#[derive(Debug, Clone, Default, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct Paging {
    /// The most items to return.
    #[param(minimum = 1, maximum = 1000, default = 100)]
    pub(crate) limit: Option<u32>,
    /// The `next_cursor` of the previous page.
    #[param(pattern = "^[0-9]{1,9}$")]
    pub(crate) cursor: Option<String>,
}

impl Paging {
    /// The wanted part of the sorted `items`.
    ///
    /// # Errors
    /// 400 for a limit out of range or a malformed cursor.
    pub(crate) fn page<T>(
        &self,
        items: Vec<T>,
        warnings: Vec<String>,
    ) -> Result<Page<T>, ApiError> {
        let limit = self.limit.unwrap_or(LIMIT_DEFAULT);
        if !(1..=LIMIT_MAX).contains(&limit) {
            return Err(ApiError::invalid(format!("limit must be from 1 to {LIMIT_MAX}")));
        }
        let start = self.cursor.as_deref().map_or(Some(0), position);
        let start = start.ok_or_else(|| ApiError::invalid("cursor is not one of this list"))?;
        let (total, end) = (items.len(), start + limit as usize);
        let items = items.into_iter().take(end).skip(start).collect();
        Ok(Page { items, total, next_cursor: (end < total).then(|| end.to_string()), warnings })
    }
}

fn position(cursor: &str) -> Option<usize> {
    let is_number = cursor.len() <= 9 && cursor.bytes().all(|byte| byte.is_ascii_digit());
    cursor.parse().ok().filter(|_| is_number)
}

/// Whether `name` contains `q`, ignoring case.
pub(crate) fn matches(q: Option<&str>, name: &str) -> bool {
    q.is_none_or(|q| {
        // The length check spares lowercasing a huge `q` for every name.
        q.len() <= 4 * name.len() && name.to_lowercase().contains(&q.to_lowercase())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(limit: u32, cursor: Option<&str>) -> Result<Page<u8>, ApiError> {
        let paging = Paging { limit: Some(limit), cursor: cursor.map(str::to_owned) };
        paging.page(vec![1, 2, 3, 4], Vec::new())
    }

    #[test]
    fn cursors_lead_through_the_list_once() {
        let first = page(2, None).unwrap();
        let last = page(2, first.next_cursor.as_deref()).unwrap();
        assert_eq!((first.items, first.total), (vec![1, 2], 4));
        assert_eq!((last.items, last.next_cursor), (vec![3, 4], None));
        assert!(page(2, Some("999999999")).unwrap().items.is_empty());
    }

    #[test]
    fn bad_limits_and_cursors_are_refused() {
        assert!(page(0, None).is_err() && page(1001, None).is_err());
        for cursor in ["", "+1", "-1", "x", "18446744073709551615"] {
            assert!(page(1, Some(cursor)).is_err(), "{cursor}");
        }
    }

    #[test]
    fn search_ignores_case() {
        assert!(matches(None, "") && matches(Some(""), "") && matches(Some("ÄR"), "bär-1"));
        assert!(!matches(Some("x"), "bär-1"));
    }
}
