//! The kinds of requests that a store receives.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestKind {
    /// Also the requests of uploads in parts.
    Put,
    Get,
    List,
    Delete,
}

impl RequestKind {
    pub const ALL: [RequestKind; 4] = [
        RequestKind::Put,
        RequestKind::Get,
        RequestKind::List,
        RequestKind::Delete,
    ];

    /// The value of a metric's label.
    pub const fn name(self) -> &'static str {
        match self {
            RequestKind::Put => "put",
            RequestKind::Get => "get",
            RequestKind::List => "list",
            RequestKind::Delete => "delete",
        }
    }
}

/// One request. `name` is the name of its object, or of the folder that it lists.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub kind: RequestKind,
    pub name: &'a str,
}
