//! Atomicity: a transaction has one outcome for its producer, in every partition and for its offsets.
//!
//! A transaction is identified by the writer of its records.

use std::collections::BTreeMap;
use std::fmt::Display;

use super::{Checked, ensure};

#[derive(Default)]
pub(crate) struct Transactions(BTreeMap<u32, Transaction>);

#[derive(Default)]
struct Transaction {
    commit_requested: bool,
    /// Whether it committed, and the first witness of that.
    outcome: Option<(bool, String)>,
}

impl Transactions {
    pub(crate) fn begin(&mut self, writer: u32) {
        self.0.insert(writer, Transaction::default());
    }

    pub(crate) fn request_commit(&mut self, writer: u32) {
        self.0.entry(writer).or_default().commit_requested = true;
    }

    pub(crate) fn contains(&self, writer: u32) -> bool {
        self.0.contains_key(&writer)
    }

    /// The transactions that are known to have committed.
    pub(crate) fn committed(&self) -> impl Iterator<Item = u32> {
        let committed = self.0.iter().filter(|(_, one)| matches!(one.outcome, Some((true, _))));
        committed.map(|(writer, _)| *writer)
    }

    /// Records the outcome that `witness` shows. Writers that are not transactions are ignored.
    pub(crate) fn ended(&mut self, writer: u32, committed: bool, witness: impl Display) -> Checked {
        let Some(transaction) = self.0.get_mut(&writer) else { return Ok(()) };
        ensure!(
            transaction.commit_requested || !committed,
            "safety/aborted-read",
            "{witness} exposes transaction {writer}, which is open or aborted"
        );
        let (first, source) =
            transaction.outcome.get_or_insert_with(|| (committed, witness.to_string()));
        let outcome = if committed { "committed" } else { "aborted" };
        ensure!(
            *first == committed,
            "safety/atomicity",
            "transaction {writer} is {outcome} according to {witness}, but not according to {source}"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_of_an_uncommitted_transaction_is_rejected() {
        let mut transactions = Transactions::default();
        transactions.begin(1);
        assert_eq!(transactions.ended(1, true, "t-0").unwrap_err().check, "safety/aborted-read");
    }

    #[test]
    fn a_commit_in_doubt_has_either_outcome_but_not_both() {
        for committed in [false, true] {
            let mut transactions = Transactions::default();
            transactions.begin(1);
            transactions.request_commit(1);
            transactions.ended(1, committed, "t-0").unwrap();
            transactions.ended(1, committed, "t-1").unwrap();
            assert_eq!(
                transactions.ended(1, !committed, "t-2").unwrap_err().check,
                "safety/atomicity"
            );
        }
    }
}
