//! Tells the operator when lost disks have left a group that only `jangbu cluster recover` can restart.

use super::Broker;
use jangbu_controller::TopicPartition;
use jangbu_replication::peer::Role;

impl Broker {
    /// What to do, if the metadata quorum or a local partition has lost the data of most of its voters.
    pub fn recovery_advice(&self) -> Option<String> {
        if let Some(advice) = self.controller.lost_majority() {
            return Some(advice);
        }
        let mut stranded: Vec<_> = self
            .controller
            .image()
            .renewing_on(self.id())
            .filter(|placed| placed.lacks_majority())
            .cloned()
            .collect();
        stranded.retain(|placed| !self.is_led(placed));
        let image = self.controller.image();
        let (topic, number) = image.partition(stranded.first()?.group)?;
        Some(format!(
            "{} partitions, such as {}-{number}, are offline because most of their replicas are \
             empty or salvaged, or older copies; if that lasts while all brokers are up, stop them \
             and run `jangbu cluster recover`",
            stranded.len(),
            topic.name
        ))
    }

    fn is_led(&self, placed: &TopicPartition) -> bool {
        let leads = |node| {
            self.peers.is_direct(node)
                && self
                    .peers
                    .claim(node, placed.group.0)
                    .is_some_and(|claim| claim.role == Role::Leads)
        };
        self.replicas.get(placed.group).is_some_and(|own| own.leads() && own.has_quorum())
            || placed.members().any(|(node, _)| leads(node))
    }
}
