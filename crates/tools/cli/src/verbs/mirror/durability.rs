//! Finds copies that tolerate fewer failures than their topics in the source cluster.

use strom_operations::health::MIN_ISR;

use crate::kafka::{Client, KafkaError, TopicView};

/// A text for each value that is lower here. `views` has topics of the source, sorted by name.
pub(super) async fn lower_values(
    source: &Client,
    here: &Client,
    views: &[TopicView],
) -> Result<Vec<String>, KafkaError> {
    let names: Vec<String> = views.iter().map(|view| view.name.clone()).collect();
    let copies = here.existing_topics(&names).await?;
    let (of_source, of_here) = (
        source.topics_config(&names, MIN_ISR).await?,
        here.topics_config(&names, MIN_ISR).await?,
    );
    let replicas = |view: &TopicView| view.partitions.values().map(|one| one.replicas.len()).min();
    let mut lower = Vec::new();
    for copy in &copies {
        let name = &copy.name;
        let view = views.binary_search_by(|view| view.name.cmp(name)).ok();
        let view = view.and_then(|index| views.get(index));
        let [source_min_isr, min_isr] =
            [&of_source, &of_here].map(|values| values.get(name)?.parse::<usize>().ok());
        for (what, wanted, value) in [
            ("the replication factor", view.and_then(replicas), replicas(copy)),
            (MIN_ISR, source_min_isr, min_isr),
        ] {
            if let Some((wanted, value)) = wanted.zip(value).filter(|(wanted, value)| value < wanted) {
                lower.push(format!("{name} ({what} is {value} instead of {wanted})"));
            }
        }
    }
    Ok(lower)
}
