//! Staggered attempts, of which the first success wins (RFC 8305).

use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::sleep;

use crate::{Error, Result};

/// Starts each attempt `stagger` after the previous one, or as soon as one fails. The first success cancels the others.
///
/// # Errors
/// The last error that is not retriable, else the last error. `None` if there are no attempts.
pub(crate) async fn race<T, F: Future<Output = Result<T>>>(
    attempts: Vec<F>,
    stagger: Duration,
) -> std::result::Result<T, Option<Error>> {
    let mut waiting = attempts.into_iter();
    let mut running = FuturesUnordered::new();
    let mut failure = None::<Error>;
    loop {
        if let Some(attempt) = waiting.next() {
            running.push(attempt);
        }
        tokio::select! {
            ended = running.next() => match ended {
                Some(Ok(value)) => return Ok(value),
                Some(Err(error)) => {
                    if !error.is_retriable() || failure.as_ref().is_none_or(Error::is_retriable) {
                        failure = Some(error);
                    }
                }
                None => return Err(failure),
            },
            () = sleep(stagger), if waiting.len() > 0 => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn a_rejection_is_reported_rather_than_a_later_unreachable_address() {
        let errors = [Error::tls("a", "expired"), Error::unreachable("b", "refused")];
        let attempts = Vec::from(errors.map(|error| ready(Err::<(), _>(error))));
        let error = race(attempts, Duration::ZERO).await.unwrap_err().unwrap();
        assert!(error.security_failure().is_some(), "{error}");
    }
}
