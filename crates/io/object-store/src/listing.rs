//! Lists the objects in a folder, page by page.

use std::collections::VecDeque;
use std::sync::Arc;

#[cfg(feature = "fault-store")]
use futures::{StreamExt, TryStreamExt};
use object_store::ObjectMeta;
use object_store::list::PaginatedListOptions;
use object_store::path::Path;
use strom_types::WallMs;

use crate::backend::{Backend, Service};
use crate::error::Error;
use crate::failure::Failure;
use crate::folder_listing;
use crate::object_info::ObjectInfo;
use crate::request::{Request, RequestKind};
use crate::requests::Requests;

/// Objects on a page. S3 and Google Cloud Storage have the same limit.
const PAGE_LEN: usize = 1_000;

/// Created by [`ObjectStore::list`](crate::ObjectStore::list).
pub struct Listing {
    requests: Requests,
    /// What all names begin with that are sent to the store.
    root: Path,
    folder: Path,
    /// The folder without the root.
    name: String,
    /// Only later names are listed.
    after: Option<String>,
    position: Position,
    /// What the last answer had beyond one page.
    unread: VecDeque<ObjectInfo>,
}

enum Position {
    Start,
    /// Where the next page starts: a service's token, or the name of the last object.
    After(String),
    End,
}

type Page<T> = (Vec<T>, Option<String>);

impl Listing {
    pub(crate) fn new(requests: Requests, root: Path, folder: Path, name: &str) -> Self {
        Listing {
            requests,
            root,
            folder,
            name: name.to_owned(),
            after: None,
            position: Position::Start,
            unread: VecDeque::new(),
        }
    }

    pub(crate) fn after(mut self, name: &str) -> Self {
        self.after = Some(name.to_owned());
        self
    }

    /// Up to 1,000 objects, in no particular order. `None` at the end. After an error, it can be called again for the
    /// same page.
    pub async fn next_page(&mut self) -> Result<Option<Vec<ObjectInfo>>, Error> {
        if self.unread.is_empty() {
            if !self.has_more() {
                return Ok(None);
            }
            self.unread = self.fetch().await?.into();
        }
        let len = self.unread.len().min(PAGE_LEN);
        Ok(Some(self.unread.drain(..len).collect()))
    }

    /// Whether the store may have objects that have not been fetched.
    pub(crate) fn has_more(&self) -> bool {
        !matches!(self.position, Position::End)
    }

    /// The objects in the store's next answer.
    pub(crate) async fn fetch(&mut self) -> Result<Vec<ObjectInfo>, Error> {
        let token = match &self.position {
            Position::Start => None,
            Position::After(token) => Some(token.clone()),
            Position::End => return Ok(Vec::new()),
        };
        let (objects, next) = self.page(token).await?;
        self.position = next.map_or(Position::End, Position::After);
        let is_wanted = |object: &ObjectInfo| self.after.as_ref().is_none_or(|after| object.name > *after);
        Ok(objects.into_iter().filter(is_wanted).collect())
    }

    async fn page(&self, token: Option<String>) -> Result<Page<ObjectInfo>, Error> {
        let request = Request {
            kind: RequestKind::List,
            name: &self.name,
        };
        let folder = &self.folder;
        let offset = self.after.as_ref().map(|after| {
            let path = format!("{}/{after}", self.root);
            path.trim_start_matches('/').to_owned()
        });
        let (objects, next) = match &*self.requests.backend {
            Backend::Service(service) => {
                let options = PaginatedListOptions {
                    offset: offset.filter(|_| token.is_none() && self.requests.can_seek),
                    page_token: token,
                    ..PaginatedListOptions::default()
                };
                let list = |_| service_page(Arc::clone(service), folder.clone(), options.clone());
                self.requests.run(request, list).await?
            }
            // A file system lists in no particular order, so it is read at once.
            Backend::Folder(store) => {
                let list = |_| folder_listing::objects(store.path.clone(), folder.to_string());
                return Ok((self.requests.run(request, list).await?, None));
            }
            #[cfg(feature = "fault-store")]
            Backend::Memory(_) => {
                let offset = token.or(offset).and_then(|offset| Path::parse(offset).ok());
                let len_max = if self.requests.can_seek {
                    PAGE_LEN
                } else {
                    usize::MAX
                };
                let list =
                    |store| memory_page(store, folder.clone(), offset.clone().unwrap_or_default(), len_max);
                self.requests.run(request, list).await?
            }
        };
        Ok((objects.iter().map(|object| self.info(object)).collect(), next))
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
    options: PaginatedListOptions,
) -> Result<Page<ObjectMeta>, Failure> {
    // Without the slash, `a/b` would also list `a/bc`.
    let prefix = (!folder.is_root()).then(|| format!("{folder}/"));
    let page = service.list_paginated(prefix.as_deref(), options).await?;
    let next = page.page_token.filter(|token| !token.is_empty());
    Ok((page.result.objects, next))
}

#[cfg(feature = "fault-store")]
async fn memory_page(
    store: Arc<dyn object_store::ObjectStore>,
    folder: Path,
    offset: Path,
    len_max: usize,
) -> Result<Page<ObjectMeta>, Failure> {
    let objects = store.list_with_offset(Some(&folder), &offset);
    let mut objects: Vec<ObjectMeta> = objects.take(len_max).try_collect().await?;
    objects.sort_unstable_by(|one, other| one.location.cmp(&other.location));
    let last = objects.last().filter(|_| objects.len() == len_max);
    let next = last.map(|object| object.location.to_string());
    Ok((objects, next))
}
