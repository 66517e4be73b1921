//! `strom backup delete`: deletes a backup that no cluster needs.

use std::time::Duration;

use clap::Args;
use serde::Serialize;
use strom_backup::{BackupFolder, RemovalScope, RemovalWitness};
use strom_backup_reader::{Backup, BackupError};
use strom_operations::health::health_report;
use strom_types::{WallMs, quantity};
use uuid::Uuid;

use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::kafka::Client;
use crate::kafka::admin::backup::describe_backup;
use crate::output::{Block, Output, View, human_bytes};

const SEGMENTS_STAY: &str = "the segments of the topics stay in the object store, with their records, until the backup's cluster \
                             deletes or compacts these topics. If that cluster is gone for good, use --abandon instead, which \
                             does not work after this deletion";

/// Delete a backup, after checking that no cluster needs it
///
/// The bootstrap server belongs either to the backup's own cluster, whose backups must be disabled, or to a cluster that
/// was restored from it. Only --abandon also deletes the segments of the topics.
#[derive(Args, Clone, Debug)]
pub(super) struct DeleteArgs {
    /// Ask no cluster, and delete all objects of a cluster that is gone for good, including its tiered records
    #[arg(long)]
    abandon: bool,
    /// Only check the conditions, and count the objects
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
}

#[derive(Serialize)]
struct DeletedObjects {
    folder: String,
    objects: u64,
    bytes: u64,
    result: &'static str,
}

impl DeletedObjects {
    fn size(&self) -> String {
        format!(
            "{}, {}",
            quantity(self.objects, "object"),
            human_bytes(self.bytes)
        )
    }
}

impl View for DeletedObjects {
    fn blocks(&self) -> Vec<Block> {
        vec![Block::Line(format!(
            "{}: {} ({})",
            self.folder,
            self.result,
            self.size()
        ))]
    }
}

pub(super) async fn run(
    args: &DeleteArgs,
    backup: &Backup,
    connect: &ConnectionArgs,
    output: &mut Output,
) -> Result<(), Error> {
    let witness = match args.abandon {
        true => RemovalWitness::Operator,
        false => ask_cluster(&connect.client(), backup.cluster_id()).await?,
    };
    let refused = |refusal| Error::Failed {
        message: format!(
            "cannot delete the backup of cluster {}: {refusal}",
            backup.cluster_id()
        ),
        hint: None,
    };
    let own = BackupFolder::new(backup.cluster_id());
    // The listing can take long, so the other conditions come first.
    let scope = witness.permits(Duration::MAX).map_err(refused)?;
    let (folder, what) = match scope {
        RemovalScope::RestorePoints => (own.as_str(), "all restore points"),
        RemovalScope::AllObjects => (backup.cluster_id(), "all restore points and all tiered records"),
    };
    // Before the listing, so that whatever is written meanwhile counts as new.
    let now = backup.store_time(Uuid::new_v4()).await?;
    let (mut deleted, mut newest) = count(backup, folder).await?;
    let Some(now) = now.filter(|_| deleted.objects > 0) else {
        return Err(Error::failed(
            "the object store does not list all objects of the backup",
            "such a listing does not show whether the backup is in use; try again",
        ));
    };
    if matches!(witness, RemovalWitness::Owner { .. }) {
        (_, newest) = count(backup, &own.pins()).await?;
    }
    witness.permits(now.since(newest)).map_err(refused)?;
    if scope == RemovalScope::RestorePoints {
        output.note(SEGMENTS_STAY);
    }
    if !args.dry_run {
        let plan = format!(
            "to delete {what} of cluster {} ({})",
            backup.cluster_id(),
            deleted.size()
        );
        output.confirm(&plan, args.yes)?;
        // No restore point outlives its records, and a repeated command still finds the backup.
        delete(backup, &own.points(), None).await?;
        delete(backup, folder, Some(own.as_str())).await?;
        delete(backup, own.as_str(), None).await?;
        deleted.result = "deleted";
    }
    output.show(&deleted)
}

async fn ask_cluster(client: &Client, backup_id: &str) -> Result<RemovalWitness, Error> {
    let unknown = || {
        Error::failed(
            "the cluster does not report whether it needs the backup",
            "this needs Strom 0.5 or later, an active controller, and the permission Describe on the cluster",
        )
    };
    let own = describe_backup(client, None).await?.ok_or_else(unknown)?;
    let nodes = health_report(client)
        .await?
        .and_then(|report| report.nodes)
        .ok_or_else(unknown)?;
    let is_restoring = nodes.is_restoring.ok_or_else(unknown)?;
    let origin = nodes.restored_cluster.and_then(|restored| restored.origin);
    Ok(if own.cluster_id.as_str() == backup_id {
        RemovalWitness::Owner {
            has_backups: own.is_enabled,
            is_restoring,
        }
    } else if origin.is_some_and(|origin| origin.cluster_id == backup_id) {
        RemovalWitness::Successor {
            is_restoring,
            is_safe_mode: nodes.safe_mode.is_some(),
            has_complete_backup: own.is_enabled
                && own.restore_points > 0
                && own.incomplete_times.iter().all(|times| times.until_ms >= 0),
        }
    } else {
        RemovalWitness::Unrelated
    })
}

/// The objects in a folder, and the time of the newest one by the store's clock.
async fn count(backup: &Backup, folder: &str) -> Result<(DeletedObjects, WallMs), BackupError> {
    let mut found = DeletedObjects {
        folder: folder.to_owned(),
        objects: 0,
        bytes: 0,
        result: "can be deleted",
    };
    let (mut listing, mut newest_ms) = (backup.store().list(folder), 0);
    let clock = BackupFolder::new(backup.cluster_id()).clock();
    while let Some(page) = listing.next_page().await? {
        for object in page.iter().filter(|object| !object.name.starts_with(&clock)) {
            found.objects += 1;
            found.bytes += object.bytes;
            newest_ms = object.modified.0.max(newest_ms);
        }
    }
    Ok((found, WallMs(newest_ms)))
}

/// Deletes the objects in a folder, except those in the folder `kept`.
async fn delete(backup: &Backup, folder: &str, kept: Option<&str>) -> Result<(), BackupError> {
    let kept = kept.map(|kept| format!("{kept}/"));
    let mut listing = backup.store().list(folder);
    while let Some(page) = listing.next_page().await? {
        let names = page.into_iter().map(|object| object.name);
        let names = names.filter(|name| !kept.as_ref().is_some_and(|kept| name.starts_with(kept)));
        backup.delete_objects(names.collect()).await?;
    }
    Ok(())
}
