//! Diagnose, jangbu's own request for a broker's reports on lag and load. The `jangbu` binary knows their JSON.

use bytes::Bytes;

use crate::{BrokerId, Client, Error, Result};

const KEY: i16 = 10_007;
const NAME: &str = "Diagnose";

impl Client {
    /// Sends a request to one broker once, and returns the body of its response. A sample blocks its connection for seconds.
    ///
    /// # Errors
    /// [`Error::Unsupported`] from other brokers than jangbu 0.6 or newer, and those of the connection.
    #[doc(hidden)]
    pub async fn diagnose(&self, broker: BrokerId, request: &[u8]) -> Result<Bytes> {
        self.cluster().connection(broker).await?.call_own(KEY, NAME, request).await
    }
}

impl Error {
    /// The error for a code and a message in such a response.
    #[doc(hidden)]
    pub fn of_diagnosis(code: i16, message: &str, about: &str) -> Self {
        let message = Some(message).filter(|message| !message.is_empty());
        let refusal = Self::check(code, message, || about.to_owned()).err();
        refusal.unwrap_or_else(|| Self::malformed("a response", NAME))
    }
}
