//! Lists the objects in a folder, page by page.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::TryStreamExt;
use object_store::ObjectMeta;
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use strom_types::WallMs;

use crate::backend::{Backend, Service};
use crate::error::Error;
use crate::failure::Failure;
use crate::request::{Request, RequestKind};
use crate::requests::Requests;

/// Objects on a page of a local folder. Services have the same limit.
const PAGE_LEN: usize = 1_000;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ObjectInfo {
    /// Relative to the store's address, as in all calls.
    pub name: String,
    pub bytes: u64,
    /// By the store's clock.
    pub modified: WallMs,
}

/// Created by [`ObjectStore::list`](crate::ObjectStore::list).
pub struct Listing {
    requests: Requests,
    /// What all names begin with that are sent to the store.
    root: Path,
    folder: Path,
    /// The folder without the root.
    name: String,
    position: Position,
}

enum Position {
    Start,
    /// Where the next page starts: a service's token, or the name of the last object.
    After(String),
    End,
}

type Page = (Vec<ObjectMeta>, Option<String>);

impl Listing {
    pub(crate) fn new(requests: Requests, root: Path, folder: Path, name: &str) -> Self {
        Listing {
            requests,
            root,
            folder,
            name: name.to_owned(),
            position: Position::Start,
        }
    }

    /// Up to 1,000 objects, in no particular order. `None` at the end. After an error, it can be called again for the
    /// same page.
    pub async fn next_page(&mut self) -> Result<Option<Vec<ObjectInfo>>, Error> {
        let after = match &self.position {
            Position::Start => None,
            Position::After(position) => Some(position.clone()),
            Position::End => return Ok(None),
        };
        let (objects, next) = self.page(after).await?;
        self.position = next.map_or(Position::End, Position::After);
        Ok(Some(
            objects.into_iter().map(|object| self.info(&object)).collect(),
        ))
    }

    async fn page(&self, after: Option<String>) -> Result<Page, Error> {
        let request = Request {
            kind: RequestKind::List,
            name: &self.name,
        };
        let folder = &self.folder;
        if let Backend::Service(service) = &*self.requests.backend {
            let list = |_| service_page(Arc::clone(service), folder.clone(), after.clone());
            return self.requests.run(request, list).await;
        }
        let list = |store| local_page(store, folder.clone(), after.clone());
        self.requests.run(request, list).await
    }

    fn info(&self, object: &ObjectMeta) -> ObjectInfo {
        let path = object.location.as_ref();
        let name = path.strip_prefix(self.root.as_ref()).unwrap_or(path);
        ObjectInfo {
            name: name.trim_start_matches('/').to_owned(),
            bytes: object.size,
            modified: WallMs(object.last_modified.timestamp_millis()),
        }
    }
}

async fn service_page(
    service: Arc<dyn Service>,
    folder: Path,
    after: Option<String>,
) -> Result<Page, Failure> {
    // Without the slash, `a/b` would also list `a/bc`.
    let prefix = (!folder.is_root()).then(|| format!("{folder}/"));
    let options = PaginatedListOptions {
        page_token: after,
        ..PaginatedListOptions::default()
    };
    let page = service.list_paginated(prefix.as_deref(), options).await?;
    let next = page.page_token.filter(|token| !token.is_empty());
    Ok((page.result.objects, next))
}

/// A file system lists in no particular order. So each page reads everything, and keeps the first names after the last
/// page.
async fn local_page(
    store: Arc<dyn object_store::ObjectStore>,
    folder: Path,
    after: Option<String>,
) -> Result<Page, Failure> {
    let after = Path::parse(after.unwrap_or_default()).map_err(object_store::Error::from)?;
    let mut objects = store.list_with_offset(Some(&folder), &after);
    let mut page = BTreeMap::new();
    while let Some(object) = objects.try_next().await? {
        page.insert(object.location.clone(), object);
        if page.len() > PAGE_LEN {
            page.pop_last();
        }
    }
    let last = page.last_key_value().map(|(path, _)| path.to_string());
    let next = last.filter(|_| page.len() == PAGE_LEN);
    Ok((page.into_values().collect(), next))
}
