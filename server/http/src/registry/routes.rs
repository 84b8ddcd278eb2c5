//! Maps a method and a path to a request. Paths are split before they are decoded, because subjects may contain `%2F`.

use axum::http::{Method, Uri};

use super::input::{self, Parameters, selector, subject};
use super::settings;
use jangbu_coordinator::schemas::{Change, Code, Error, Form, Query, Request};

/// What a path leads to.
#[derive(Debug)]
pub(super) enum Route {
    Constant(&'static str),
    ClusterId,
    Call(Box<Request>),
}

pub(super) fn route(method: &Method, uri: &Uri, body: &[u8]) -> Result<Route, Error> {
    let segments = uri.path().split('/').filter(|segment| !segment.is_empty()).skip(1);
    let segments: Vec<_> = segments.take(8).map(input::decode).collect::<Result<_, _>>()?;
    let path: Vec<&str> = segments.iter().map(AsRef::as_ref).collect();
    let parameters = Parameters(uri.query().unwrap_or_default());
    let find = |method: &Method| match *method {
        Method::GET | Method::HEAD => read(&path, parameters),
        Method::POST if path.is_empty() => Ok(Some(Route::Constant("{}"))),
        Method::POST => Ok(post(&path, parameters, body)?.map(call)),
        Method::PUT => Ok(put(&path, parameters, body)?.map(Request::Change).map(call)),
        Method::DELETE => Ok(delete(&path, parameters)?.map(Request::Change).map(call)),
        _ => Ok::<_, Error>(None),
    };
    find(method)?.ok_or_else(|| {
        let methods = [Method::GET, Method::POST, Method::PUT, Method::DELETE];
        if methods.iter().all(|other| matches!(find(other), Ok(None))) {
            Code::NotFound.error("HTTP 404 Not Found")
        } else {
            Code::MethodNotAllowed.error("HTTP 405 Method Not Allowed")
        }
    })
}

fn call(request: Request) -> Route {
    Route::Call(Box::new(request))
}

fn read(path: &[&str], parameters: Parameters<'_>) -> Result<Option<Route>, Error> {
    const VERSION: &str =
        concat!(r#"{"version":""#, env!("CARGO_PKG_VERSION"), r#"","commitId":"unknown"}"#);
    Ok(Some(match *path {
        [] => Route::Constant("{}"),
        ["schemas", "types"] => Route::Constant(r#"["AVRO","JSON","PROTOBUF","XML"]"#),
        ["contexts"] => Route::Constant(r#"["."]"#),
        ["v1", "metadata", "version"] => Route::Constant(VERSION),
        ["v1", "metadata", "id"] => Route::ClusterId,
        ["subjects", name, "metadata"] => call(Request::Search {
            subject: subject(name)?,
            properties: parameters.properties()?,
            visibility: parameters.deleted(),
            form: parameters.form(),
        }),
        _ => return Ok(get(path, parameters)?.map(Request::Query).map(call)),
    }))
}

/// The subject that follows `/config` or `/mode`; empty for the whole registry.
fn scope(rest: &[&str]) -> Result<String, Error> {
    rest.first().filter(|name| **name != ":.:").map_or(Ok(String::new()), |name| subject(name))
}

fn get(path: &[&str], parameters: Parameters<'_>) -> Result<Option<Query>, Error> {
    let form = parameters.form();
    let bare = Form { is_bare: true, ..form };
    let inherits = parameters.is_set("defaultToGlobal");
    let version = |name, number, form| {
        let (subject, selector) = (subject(name)?, selector(number)?);
        Ok::<_, Error>(Query::Version { subject, selector, visibility: parameters.deleted(), form })
    };
    Ok(Some(match *path {
        ["schemas", "ids", id] => Query::SchemaById { id: input::id(id)?, form },
        ["schemas", "ids", id, "schema"] => Query::SchemaById { id: input::id(id)?, form: bare },
        ["schemas", "ids", id, "subjects"] => {
            Query::SubjectsOfId { id: input::id(id)?, listing: parameters.listing()? }
        }
        ["schemas", "ids", id, "versions"] => {
            Query::VersionsOfId { id: input::id(id)?, listing: parameters.listing()? }
        }
        ["schemas", "guids", guid] => Query::SchemaByGuid { guid: input::guid(guid)?, form },
        ["schemas", "guids", guid, "ids"] => Query::IdsOfGuid { guid: input::guid(guid)? },
        ["schemas"] => Query::Schemas {
            listing: parameters.listing()?,
            is_latest_only: parameters.is_set("latestOnly"),
        },
        ["subjects"] => Query::Subjects(parameters.listing()?),
        ["subjects", name, "versions"] => {
            Query::Versions { subject: subject(name)?, listing: parameters.listing()? }
        }
        ["subjects", name, "versions", number] => version(name, number, form)?,
        ["subjects", name, "versions", number, "schema"] => version(name, number, bare)?,
        ["subjects", name, "versions", number, "referencedby"] => Query::ReferencedBy {
            subject: subject(name)?,
            selector: selector(number)?,
            listing: parameters.listing()?,
        },
        ["config"] | ["config", _] => Query::Config { subject: scope(&path[1..])?, inherits },
        ["mode"] | ["mode", _] => Query::Mode { subject: scope(&path[1..])?, inherits },
        _ => return Ok(None),
    }))
}

fn post(path: &[&str], parameters: Parameters<'_>, body: &[u8]) -> Result<Option<Request>, Error> {
    Ok(Some(match *path {
        ["subjects", name, "versions"] => {
            Request::Register { subject: subject(name)?, candidate: input::candidate(body)? }
        }
        ["subjects", name] => Request::LookUp {
            subject: subject(name)?,
            candidate: input::candidate(body)?,
            visibility: parameters.deleted(),
            form: parameters.form(),
        },
        ["compatibility", "subjects", name, "versions"]
        | ["compatibility", "subjects", name, "versions", _] => Request::Test {
            subject: subject(name)?,
            against: path.get(4).map(|number| selector(number)).transpose()?,
            candidate: input::candidate(body)?,
            is_verbose: parameters.is_set("verbose"),
        },
        _ => return Ok(None),
    }))
}

fn put(path: &[&str], parameters: Parameters<'_>, body: &[u8]) -> Result<Option<Change>, Error> {
    Ok(Some(match *path {
        ["config"] | ["config", _] => settings::change(scope(&path[1..])?, body)?.0,
        ["mode"] | ["mode", _] => Change::SetMode {
            subject: scope(&path[1..])?,
            mode: input::mode(body)?,
            is_forced: parameters.is_set("force"),
        },
        _ => return Ok(None),
    }))
}

fn delete(path: &[&str], parameters: Parameters<'_>) -> Result<Option<Change>, Error> {
    let is_permanent = parameters.is_set("permanent");
    Ok(Some(match *path {
        ["subjects", name] => Change::DeleteSubject {
            subject: subject(name)?,
            is_permanent,
            expected: parameters.expected()?,
        },
        ["subjects", name, "versions", number] => Change::DeleteVersion {
            subject: subject(name)?,
            selector: selector(number)?,
            is_permanent,
            expected: parameters.expected()?,
        },
        ["config"] | ["config", _] => Change::DeleteConfig { subject: scope(&path[1..])? },
        ["mode"] | ["mode", _] => Change::DeleteMode { subject: scope(&path[1..])? },
        _ => return Ok(None),
    }))
}
