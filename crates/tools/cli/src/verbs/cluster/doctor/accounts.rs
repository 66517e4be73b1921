//! The user accounts of this machine: the user that a node runs as, and its permissions on a file.

use std::fmt;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::process::geteuid;

use crate::local_node::LocalNode;

const ROOT: u32 = 0;
/// The configuration folder and the user of the Debian package.
const PACKAGED: &str = "/etc/strom";
const SERVICE: &str = "strom";

/// `/etc/passwd` and `/etc/group`.
#[derive(Debug, Default)]
pub(super) struct Accounts {
    users: String,
    groups: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct User {
    id: u32,
    name: Option<String>,
    groups: Vec<u32>,
}

impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "user {name}"),
            None => write!(f, "user {}", self.id),
        }
    }
}

impl User {
    /// Whether the user has these permissions: 4 = read, 2 = write, 1 = enter.
    pub(super) fn may(&self, bits: u32, file: &Metadata) -> bool {
        self.allowed(bits, file.uid(), file.gid(), file.mode())
    }

    fn allowed(&self, bits: u32, owner: u32, group: u32, mode: u32) -> bool {
        let granted = if self.id == owner {
            mode >> 6
        } else if self.groups.contains(&group) {
            mode >> 3
        } else {
            mode
        };
        self.id == ROOT || granted & bits == bits
    }
}

impl Accounts {
    pub(super) fn read() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        Accounts {
            users: read("/etc/passwd"),
            groups: read("/etc/group"),
        }
    }

    /// The user that the node runs as: the service user of the package, otherwise the owner of the data, otherwise
    /// the current user.
    pub(super) fn service_user(&self, node: &LocalNode) -> User {
        let is_packaged = node.files.iter().any(|file| file.starts_with(PACKAGED));
        let service = self.id_of(SERVICE).filter(|_| is_packaged);
        let owner = |dir: &Path| fs::metadata(dir).ok().map(|about| about.uid());
        let owns = || node.data_dirs.iter().find_map(|dir| owner(dir));
        self.user(service.or_else(owns).unwrap_or_else(|| geteuid().as_raw()))
    }

    fn id_of(&self, name: &str) -> Option<u32> {
        let mut users = self.users.lines().map(fields);
        users
            .find(|user| user.first() == Some(&name))?
            .get(2)?
            .parse()
            .ok()
    }

    fn user(&self, id: u32) -> User {
        let text = id.to_string();
        let entry = self
            .users
            .lines()
            .map(fields)
            .find(|user| user.get(2) == Some(&text.as_str()));
        let name = entry.as_ref().and_then(|user| user.first().copied());
        let own = entry.as_ref().and_then(|user| user.get(3)?.parse().ok());
        let others = self.groups.lines().map(fields).filter_map(|group| {
            let is_member = group.get(3)?.split(',').any(|member| Some(member) == name);
            is_member.then(|| group.get(2)?.parse().ok())?
        });
        User {
            id,
            name: name.map(str::to_owned),
            groups: own.into_iter().chain(others).collect(),
        }
    }
}

fn fields(line: &str) -> Vec<&str> {
    line.split(':').collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permissions_depend_on_owner_and_groups() {
        let accounts = Accounts {
            users: "root:x:0:0::/root:/bin/sh\nstrom:x:990:991::/var/lib/strom:/bin/false\n".to_owned(),
            groups: "strom:x:991:\nssl-cert:x:110:www,strom\n".to_owned(),
        };
        let strom = accounts.user(accounts.id_of("strom").unwrap());
        assert_eq!(strom.groups, [991, 110]);
        assert_eq!(
            (strom.to_string(), accounts.user(7).to_string()),
            ("user strom".into(), "user 7".into())
        );
        for (bits, owner, group, mode, may) in [
            (7, 990, 0, 0o700, true),
            (7, 990, 0, 0o577, false),
            (4, 0, 110, 0o640, true),
            (4, 0, 0, 0o640, false),
            (4, 0, 0, 0o644, true),
            (2, 0, 991, 0o755, false),
        ] {
            assert_eq!(
                strom.allowed(bits, owner, group, mode),
                may,
                "{bits} {owner} {group} {mode:o}"
            );
        }
        assert!(accounts.user(0).allowed(7, 990, 990, 0));
    }
}
