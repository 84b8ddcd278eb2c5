//! A schema keeps its id, and no other schema gets it. Schemas are identified by their names.

use std::collections::BTreeMap;

use super::{Checked, ensure};

#[derive(Default)]
pub(crate) struct Schemas(BTreeMap<i64, String>);

impl Schemas {
    pub(crate) fn registered(&mut self, id: i64, name: &str) -> Checked {
        for (old_id, old_name) in &self.0 {
            ensure!(
                (*old_id == id) == (old_name == name),
                "safety/schema-id",
                "schema {name} got id {id} after schema {old_name} got id {old_id}"
            );
        }
        self.0.insert(id, name.to_owned());
        Ok(())
    }

    /// The registry has returned `found` for an id that it had assigned before.
    pub(crate) fn read(&self, id: i64, found: Option<&str>) -> Checked {
        let name = self.0[&id].as_str();
        ensure!(
            found == Some(name),
            "safety/schema-id",
            "id {id} of schema {name} now gives {found:?}"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_that_is_reused_changed_or_lost_is_rejected() {
        let mut schemas = Schemas::default();
        schemas.registered(1, "a").unwrap();
        schemas.registered(1, "a").unwrap();
        schemas.read(1, Some("a")).unwrap();
        assert!(schemas.registered(1, "b").is_err());
        assert!(schemas.registered(2, "a").is_err());
        assert!(schemas.read(1, Some("b")).is_err());
        assert!(schemas.read(1, None).is_err());
    }
}
