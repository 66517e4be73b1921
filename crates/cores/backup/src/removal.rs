//! Decides whether an operator may delete a whole backup, and which of its objects.

use std::time::Duration;

use thiserror::Error;

/// Each hour, a running cluster with backups writes a restore point, and a cluster that is being restored writes a pin.
const IDLE_MIN: Duration = Duration::from_secs(3_600 + 300);

/// How the running cluster that was asked is related to the backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RemovalWitness {
    /// It has written the backup.
    Owner {
        has_backups: bool,
        is_restoring: bool,
    },
    /// It was restored from the backup.
    Successor {
        is_restoring: bool,
        is_safe_mode: bool,
        has_complete_backup: bool,
    },
    Unrelated,
    /// None was asked. The operator states that the backup's cluster is gone.
    Operator,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RemovalScope {
    /// The cluster may still need the segments of its topics.
    RestorePoints,
    AllObjects,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum RemovalRefusal {
    #[error("its cluster still takes restore points. Set strom.backup.enable=false first")]
    BackupsEnabled,
    #[error("a restore is not finished. Wait for it, or delete its topics")]
    Restoring,
    #[error(
        "the restored cluster is in safe mode. Check its data first, and run: strom cluster safe-mode off"
    )]
    SafeMode,
    #[error(
        "the restored cluster has no complete restore point of its own. Enable its backups, and wait for one"
    )]
    OnlyBackup,
    #[error(
        "the cluster at the bootstrap server has not written it, and was not restored from it. If no cluster needs the \
         backup, use --abandon"
    )]
    Unrelated,
    #[error(
        "a cluster has written to it within the last 65 minutes, and may still be running or restoring from it. Try again later"
    )]
    InUse,
}

impl RemovalWitness {
    /// What may be deleted, if the newest object that a cluster other than the witness has written is `idle` old.
    pub fn permits(self, idle: Duration) -> Result<RemovalScope, RemovalRefusal> {
        use RemovalWitness::{Operator, Owner, Successor, Unrelated};
        match self {
            Unrelated => Err(RemovalRefusal::Unrelated),
            Owner {
                has_backups: true, ..
            } => Err(RemovalRefusal::BackupsEnabled),
            Owner {
                is_restoring: true, ..
            }
            | Successor {
                is_restoring: true, ..
            } => Err(RemovalRefusal::Restoring),

            Successor {
                is_safe_mode: true, ..
            } => Err(RemovalRefusal::SafeMode),
            Successor {
                has_complete_backup: false,
                ..
            } => Err(RemovalRefusal::OnlyBackup),
            _ if idle < IDLE_MIN => Err(RemovalRefusal::InUse),
            // The original of a restored cluster may still run, and have tiered topics.
            Owner { .. } | Successor { .. } => Ok(RemovalScope::RestorePoints),
            Operator => Ok(RemovalScope::AllObjects),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RemovalRefusal::{BackupsEnabled, InUse, OnlyBackup, Restoring, SafeMode};
    use super::RemovalScope::{AllObjects, RestorePoints};
    use super::*;

    #[test]
    fn a_backup_is_deleted_only_if_no_cluster_needs_it() {
        let owner = |has_backups, is_restoring| RemovalWitness::Owner {
            has_backups,
            is_restoring,
        };
        let successor = |is_restoring, is_safe_mode, has_complete_backup| RemovalWitness::Successor {
            is_restoring,
            is_safe_mode,
            has_complete_backup,
        };
        for (witness, minutes, expected) in [
            (owner(false, false), 65, Ok(RestorePoints)),
            (owner(false, false), 64, Err(InUse)),
            (owner(true, false), 900, Err(BackupsEnabled)),
            (owner(false, true), 900, Err(Restoring)),
            (successor(false, false, true), 65, Ok(RestorePoints)),
            (successor(false, false, true), 64, Err(InUse)),
            (successor(true, false, true), 900, Err(Restoring)),
            (successor(false, true, true), 900, Err(SafeMode)),
            (successor(false, false, false), 900, Err(OnlyBackup)),
            (RemovalWitness::Unrelated, 900, Err(RemovalRefusal::Unrelated)),
            (RemovalWitness::Operator, 64, Err(InUse)),
            (RemovalWitness::Operator, 65, Ok(AllObjects)),
        ] {
            assert_eq!(
                witness.permits(Duration::from_secs(minutes * 60)),
                expected,
                "{witness:?}"
            );
        }
    }
}
