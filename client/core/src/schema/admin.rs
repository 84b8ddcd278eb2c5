//! The registry client's uncached calls: listing, compatibility checks, settings, modes, import and deletion.

use hyper::Method;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::json;

use super::registry::{Registered, segment, version_path};
use super::{Definition, Error, Mode, Registry, Result, Settings, SubjectVersion, Verdict, code};

impl Registry {
    /// The names of the subjects, with or without the soft-deleted ones.
    ///
    /// # Errors
    /// Those of every request.
    pub async fn subjects(&self, with_deleted: bool) -> Result<Vec<String>> {
        self.http().get(&format!("/subjects?deleted={with_deleted}")).await
    }

    /// All subjects, including those that have settings and no version, such as most aliases. Only jangbu 0.5 or newer lists those.
    ///
    /// # Errors
    /// Those of every request.
    pub async fn configured_subjects(&self) -> Result<Vec<String>> {
        self.http().get("/subjects?deleted=true&configured=true").await
    }

    /// The version numbers of a subject, with or without the soft-deleted ones.
    ///
    /// # Errors
    /// `SUBJECT_NOT_FOUND`.
    pub async fn versions(&self, subject: &str, with_deleted: bool) -> Result<Vec<i32>> {
        let path = format!("/subjects/{}/versions?deleted={with_deleted}", segment(subject)?);
        self.http().get(&path).await
    }

    /// The subjects and versions that have the schema with this id, without the soft-deleted ones.
    ///
    /// # Errors
    /// `SCHEMA_NOT_FOUND`.
    pub async fn usages(&self, id: i32) -> Result<Vec<(String, i32)>> {
        #[derive(Deserialize)]
        struct Usage {
            subject: String,
            version: i32,
        }
        let all: Vec<Usage> = self.http().get(&format!("/schemas/ids/{id}/versions")).await?;
        Ok(all.into_iter().map(|usage| (usage.subject, usage.version)).collect())
    }

    /// The highest id that the registry has assigned or skipped, if it reports that. `known` is the id of any schema.
    ///
    /// # Errors
    /// `SCHEMA_NOT_FOUND`.
    pub async fn last_id(&self, known: i32) -> Result<Option<i32>> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Body {
            max_id: Option<i32>,
        }
        let body: Body = self.http().get(&format!("/schemas/ids/{known}?fetchMaxId=true")).await?;
        Ok(body.max_id)
    }

    /// Checks a schema against one version of a subject. For `None` it is checked as a registration would be.
    ///
    /// # Errors
    /// `INVALID_SCHEMA`, `SUBJECT_NOT_FOUND` or `VERSION_NOT_FOUND`.
    pub async fn check(
        &self,
        subject: &str,
        definition: &Definition,
        version: Option<i32>,
    ) -> Result<Verdict> {
        let version = version.map(|version| format!("/{version}")).unwrap_or_default();
        let path =
            format!("/compatibility/subjects/{}/versions{version}?verbose=true", segment(subject)?);
        let verdict: Verdict =
            self.http().call(Method::POST, &path, Some(&json!(definition))).await?;
        match &verdict.messages[..] {
            // A verbose check reports this as an incompatibility.
            [message] if message.starts_with("Invalid schema") => {
                let message = message.clone();
                Err(Error::Rejected { status: 422, code: code::INVALID_SCHEMA, message })
            }
            _ => Ok(verdict),
        }
    }

    /// The settings of a subject, which are empty if it has none of its own, or the global ones for `None`.
    ///
    /// # Errors
    /// Those of every request.
    pub async fn settings(&self, subject: Option<&str>) -> Result<Settings> {
        let found = optional(self.http().get(&scoped("config", subject)?).await)?;
        Ok(found.unwrap_or_default())
    }

    /// Changes the settings of a subject, which need not exist, or the global ones for `None`.
    ///
    /// # Errors
    /// `OPERATION_NOT_PERMITTED` in a read-only mode.
    pub async fn set_settings(&self, subject: Option<&str>, settings: &Settings) -> Result<()> {
        let (path, body) = (scoped("config", subject)?, json!(settings));
        self.http().call::<IgnoredAny>(Method::PUT, &path, Some(&body)).await.map(drop)
    }

    /// Removes the settings of a subject, or restores the global defaults for `None`.
    ///
    /// # Errors
    /// `OPERATION_NOT_PERMITTED` in a read-only mode.
    pub async fn reset_settings(&self, subject: Option<&str>) -> Result<()> {
        let path = scoped("config", subject)?;
        optional(self.http().call::<IgnoredAny>(Method::DELETE, &path, None).await).map(drop)
    }

    /// The mode of a subject if it has one of its own, or the global mode for `None`.
    ///
    /// # Errors
    /// Those of every request.
    pub async fn mode(&self, subject: Option<&str>) -> Result<Option<Mode>> {
        #[derive(Deserialize)]
        struct Body {
            mode: Mode,
        }
        let found = optional(self.http().get::<Body>(&scoped("mode", subject)?).await)?;
        Ok(found.map(|body| body.mode))
    }

    /// Changes the mode of a subject, which need not exist, or the global mode for `None`.
    ///
    /// # Errors
    /// `OPERATION_NOT_PERMITTED` for [`Mode::Import`] without `force` if schemas exist.
    pub async fn set_mode(&self, subject: Option<&str>, mode: Mode, force: bool) -> Result<()> {
        let path = format!("{}?force={force}", scoped("mode", subject)?);
        let body = json!({ "mode": mode });
        self.http().call::<IgnoredAny>(Method::PUT, &path, Some(&body)).await.map(drop)
    }

    /// Makes a subject follow the global mode.
    ///
    /// # Errors
    /// Those of every request.
    pub async fn reset_mode(&self, subject: &str) -> Result<()> {
        let path = scoped("mode", Some(subject))?;
        optional(self.http().call::<IgnoredAny>(Method::DELETE, &path, None).await).map(drop)
    }

    /// Registers a schema with the id, GUID and version that it has elsewhere, and returns the registry's id for it.
    ///
    /// # Errors
    /// `OPERATION_NOT_PERMITTED` outside [`Mode::Import`] or if the id has another schema; `INVALID_SCHEMA`.
    pub async fn import(&self, version: &SubjectVersion) -> Result<i32> {
        let path = format!("/subjects/{}/versions", segment(&version.subject)?);
        let mut body = json!(version.definition);
        body["id"] = version.id.into();
        body["version"] = version.version.into();
        if let Some(guid) = &version.guid {
            body["guid"] = guid.as_str().into();
        }
        let imported = self.http().call(Method::POST, &path, Some(&body)).await;
        self.clear_cache();
        imported.map(|Registered { id }| id)
    }

    /// Deletes a subject, and returns its versions. After a soft deletion their ids still resolve. A permanent one
    /// must follow a soft one.
    ///
    /// # Errors
    /// `SUBJECT_NOT_FOUND`, `SUBJECT_SOFT_DELETED`, `SUBJECT_NOT_SOFT_DELETED` or `REFERENCE_EXISTS`. The first two
    /// are also the result of a retry after a lost response.
    pub async fn delete_subject(&self, subject: &str, permanent: bool) -> Result<Vec<i32>> {
        let path = format!("/subjects/{}?permanent={permanent}", segment(subject)?);
        let deleted = self.http().call(Method::DELETE, &path, None).await;
        self.clear_cache();
        deleted
    }

    /// Deletes one version, as [`Self::delete_subject`] deletes all.
    ///
    /// # Errors
    /// `VERSION_NOT_FOUND`, `VERSION_SOFT_DELETED`, `VERSION_NOT_SOFT_DELETED` or `REFERENCE_EXISTS`.
    pub async fn delete_version(&self, subject: &str, version: i32, permanent: bool) -> Result<()> {
        // The API reads -1 as the latest version, and a retry would then delete a second one.
        if version < 1 {
            return Err(Error::InvalidArgument(format!("invalid version {version}")));
        }
        let path = format!("{}?permanent={permanent}", version_path(subject, Some(version))?);
        let deleted = self.http().call::<IgnoredAny>(Method::DELETE, &path, None).await;
        self.clear_cache();
        deleted.map(drop)
    }
}

fn scoped(resource: &str, subject: Option<&str>) -> Result<String> {
    Ok(match subject {
        Some(subject) => format!("/{resource}/{}", segment(subject)?),
        None => format!("/{resource}"),
    })
}

/// Registries differ in the code for a setting that a subject does not have.
fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if matches!(error.code(), Some(code::SUBJECT_NOT_FOUND | 40408 | 40409)) => {
            Ok(None)
        }
        other => other.map(Some),
    }
}
