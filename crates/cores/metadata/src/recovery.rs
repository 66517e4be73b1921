//! Plans the recovery of a cluster whose controllers have lost their majority or their metadata.

use strom_proto::v1;

use crate::image::Image;

pub fn summary(image: &Image) -> v1::MetadataSummary {
    v1::MetadataSummary {
        index: image.index.get(),
        lineage: image.safeguards.lineage.to_record(),
    }
}
