//! Filters, sorts and paginates lists, so that browsers do not have to load 10,000 rows.

use std::cmp::Ordering;

use serde::Serialize;

use crate::error::ApiError;
use crate::query::Query;

const PER_PAGE: usize = 50;
const PER_PAGE_MAX: usize = 500;

/// The requested part of a list.
#[derive(Debug)]
pub(crate) struct Listing {
    /// In lower case.
    search: String,
    pub(crate) sort: Option<String>,
    descending: bool,
    page: usize,
    per_page: usize,
}

type Order<T> = fn(&T, &T) -> Ordering;

#[derive(Debug, Serialize)]
pub(crate) struct Page<T> {
    total: usize,
    page: usize,
    per_page: usize,
    /// Time of the data, in milliseconds since the epoch.
    as_of: i64,
    pub(crate) items: Vec<T>,
}

impl<T> Page<T> {
    pub(crate) fn map<U>(self, each: impl FnMut(T) -> U) -> Page<U> {
        Page {
            total: self.total,
            page: self.page,
            per_page: self.per_page,
            as_of: self.as_of,
            items: self.items.into_iter().map(each).collect(),
        }
    }
}

impl Listing {
    pub(crate) fn of(query: &Query) -> Result<Self, ApiError> {
        let (page, per_page) = (query.number("page")?, query.number("per_page")?);
        Ok(Listing {
            search: query.get("search").unwrap_or_default().to_lowercase(),
            sort: query.get("sort").map(str::to_owned),
            descending: query.get("order") == Some("desc"),
            page: page.unwrap_or(1).max(1),
            per_page: per_page.unwrap_or(PER_PAGE).clamp(1, PER_PAGE_MAX),
        })
    }

    /// Lets `*` separate words. This is for topics, whose names cannot contain it.
    pub(crate) fn with_wildcards(mut self) -> Self {
        self.search = self.search.replace('*', " ");
        self
    }

    /// Whether the name contains all words of the search text.
    pub(crate) fn matches(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        self.search.split_whitespace().all(|word| name.contains(word))
    }

    /// The requested order, or the first of `orders` by default.
    pub(crate) fn order<T>(&self, orders: &[(&str, Order<T>)]) -> Result<Order<T>, ApiError> {
        let wanted = self.sort.as_deref();
        let found = orders
            .iter()
            .find(|(name, _)| wanted.is_none_or(|wanted| wanted == *name));
        found.map(|(_, order)| *order).ok_or_else(|| {
            let names: Vec<&str> = orders.iter().map(|(name, _)| *name).collect();
            ApiError::bad_request(format!("sort: expected one of {}", names.join(", ")))
        })
    }

    /// Sorts `items` and returns the requested page. Equal items keep their order.
    pub(crate) fn page<T>(&self, mut items: Vec<T>, order: fn(&T, &T) -> Ordering, as_of: i64) -> Page<T> {
        items.sort_by(|a, b| if self.descending { order(b, a) } else { order(a, b) });
        let total = items.len();
        let before = (self.page - 1).saturating_mul(self.per_page);
        Page {
            total,
            page: self.page,
            per_page: self.per_page,
            as_of,
            items: items.into_iter().skip(before).take(self.per_page).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(page: usize, descending: bool) -> Listing {
        Listing {
            search: "or".to_owned(),
            sort: None,
            descending,
            page,
            per_page: 2,
        }
    }

    #[test]
    fn items_are_sorted_before_pagination() {
        let page = |page, descending| listing(page, descending).page(vec![3, 1, 2], i32::cmp, 7);
        assert_eq!(page(1, false).items, [1, 2]);
        assert_eq!(page(2, false).items, [3]);
        assert_eq!(page(1, true).items, [3, 2]);
        assert_eq!(page(usize::MAX, false).items, [0; 0]);
        assert_eq!(page(9, false).total, 3);
    }

    #[test]
    fn search_ignores_case() {
        let listing = listing(1, false);
        assert!(listing.matches("Orders") && !listing.matches("billing"));
        let mut wrong = listing;
        wrong.sort = Some("colour".to_owned());
        assert!(wrong.order::<i32>(&[("size", i32::cmp)]).is_err());
    }
}
