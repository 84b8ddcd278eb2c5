//! Decides when TCP acknowledges a produce request at once.
//!
//! A client with Nagle's algorithm, such as librdkafka 2.0, holds back its further requests until the first is acknowledged. The
//! kernel delays that until the response, so they would miss the sync. An early ACK costs a system call and a packet, so only a
//! connection that has just pipelined requests gets it.

/// Early ACKs after the last pipelined request.
const CREDIT: u8 = 3;

#[derive(Debug, Default)]
pub(super) struct QuickAck {
    credit: u8,
    /// The kernel goes back to delayed ACKs when a response is written.
    is_delayed: bool,
}

impl QuickAck {
    pub(super) fn pipelined(&mut self) {
        self.credit = CREDIT;
    }

    pub(super) fn responded(&mut self) {
        self.is_delayed = true;
    }

    /// Whether to acknowledge the request that is being read.
    pub(super) fn take(&mut self) -> bool {
        let is_due = self.credit > 0 && std::mem::take(&mut self.is_delayed);
        self.credit -= u8::from(is_due);
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acks_in_ten_rounds(state: &mut QuickAck) -> u8 {
        let round = |_| {
            state.responded();
            u8::from(state.take())
        };
        (0..10).map(round).sum()
    }

    #[test]
    fn only_a_pipelining_client_gets_early_acks_and_one_per_response() {
        let mut state = QuickAck::default();
        assert_eq!(acks_in_ten_rounds(&mut state), 0);
        state.pipelined();
        assert_eq!([state.take(), state.take()], [true, false]);
        assert_eq!(acks_in_ten_rounds(&mut state), CREDIT - 1);
    }
}
