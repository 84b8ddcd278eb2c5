//! Finalizing an upgrade, through the feature `jangbu.version` (KIP-584).

use kafka_protocol::messages::UpdateFeaturesRequest;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::protocol::StrBytes;

use crate::connection::{finalized_level, versions_request};
use crate::{Client, Error, Result};

const FEATURE: &str = "jangbu.version";

impl Client {
    /// The cluster's metadata version; `None` if it is not jangbu.
    ///
    /// # Errors
    /// Those of the connection.
    #[doc(hidden)]
    pub async fn metadata_version(&self) -> Result<Option<i16>> {
        let about = || "read the metadata version".to_owned();
        self.retry(about, async || {
            let features = self.cluster().controller().await?.call(&versions_request()).await?;
            Ok(finalized_level(&features, FEATURE))
        })
        .await
    }

    /// Raises the metadata version to the newest that a broker supports, and returns the previous and the new one.
    /// Earlier releases are refused from then on.
    ///
    /// # Errors
    /// [`Error::Broker`] if a broker is down or runs an older release, or if the cluster is not jangbu.
    #[doc(hidden)]
    pub async fn finalize_upgrade(&self) -> Result<(i16, i16)> {
        let about = || "finalize the upgrade".to_owned();
        self.retry(about, async || {
            // A broker of the older release would report that there is nothing to do.
            let (mut newest, mut target, mut previous) = (self.cluster().controller().await?, 1, 1);
            let cluster = self.describe_cluster().await?;
            for broker in cluster.brokers.iter().filter(|it| it.alive) {
                let connection = self.cluster().connection(broker.id).await?;
                let features = connection.call(&versions_request()).await?;
                previous = finalized_level(&features, FEATURE).unwrap_or(previous).max(previous);
                let mut supported = features.supported_features.iter();
                if let Some(found) = supported.find(|it| it.name.as_str() == FEATURE)
                    && found.max_version > target
                {
                    (newest, target) = (connection, found.max_version);
                }
            }
            let update = FeatureUpdateKey::default()
                .with_feature(StrBytes::from_static_str(FEATURE))
                .with_max_version_level(target);
            let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
            let response = newest.call(&request).await?;
            Error::check(response.error_code, response.error_message.as_deref(), about)?;
            Ok((previous, target))
        })
        .await
    }
}
