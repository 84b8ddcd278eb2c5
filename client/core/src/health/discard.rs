//! DiscardLost: gives up records that no replica can read. `server/base/proto/health.proto` defines the messages.

use jangbu_wire::protobuf::health::{DiscardRequest, DiscardResponse};
use prost::Message;

use super::{ClusterHealth, DamagedRange};
use crate::connection::Connection;
use crate::{Config, Error, Result, Security};

const KEY: i16 = 10_002;
const NAME: &str = "DiscardLost";

impl ClusterHealth {
    /// Gives up a lost range of [`ClusterHealth::damaged_ranges`] for good, so that consumers can pass it. Each broker first asks
    /// all replicas again, and never discards a record that one of them can read. It is safe to repeat.
    ///
    /// # Errors
    /// Those of the connections, and the broker's if a replica does not respond or the caller lacks Alter on the cluster.
    pub async fn discard_lost(
        &self,
        range: &DamagedRange,
        config: &Config,
        security: &Security,
    ) -> Result<()> {
        let (start, end) = (range.offsets.start, range.offsets.end);
        let request =
            DiscardRequest { topic: range.topic.clone(), partition: range.partition, start, end };
        for node in range.brokers.iter().filter_map(|id| self.view.node(id.0)) {
            let connection = Connection::open(&node.address, config, security).await?;
            let response = connection.call_own(KEY, NAME, &request.encode_to_vec()).await?;
            let response = DiscardResponse::decode(response)
                .map_err(|error| Error::malformed("the DiscardLost response", error.to_string()))?;
            let code = i16::try_from(response.error_code).unwrap_or(-1);
            Error::check(code, response.error_message.as_deref(), || range.to_string())?;
        }
        Ok(())
    }
}
