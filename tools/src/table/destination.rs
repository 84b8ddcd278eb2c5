//! Turns the flags that say where a table is into a store or a catalog.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, bail, ensure};
use jangbu_cli::table::DestinationArgs;
use jangbu_client::Client;
use jangbu_remote::Store;
use jangbu_tables::{
    Destination, OpenStore, Rest, RestAuth, RestSettings, Secret, Settings, Table,
};
use jangbu_terminal::explain::{BadUsage, NotFound};
use jangbu_terminal::{output, secret};
use url::Url;

use super::explain;

/// The subdirectories of a new table that are searched for other tables.
const INNER_MAX: usize = 20;

/// The destination that the flags name, if any. Sends no request.
pub(super) fn open(args: &DestinationArgs, topic: &str) -> anyhow::Result<Option<Destination>> {
    let store = opener(args);
    if let Some(to) = &args.to {
        return Ok(Some(Destination::Directory(store(to).context("cannot use --to")?)));
    }
    let Some(url) = args.catalog.clone() else { return Ok(None) };
    let (warehouse, namespace) = (args.warehouse.clone(), args.namespace.clone());
    let rest = Rest::new(RestSettings { url, warehouse, namespace, auth: auth(args)? });
    let open: OpenStore = Arc::new(move |location| {
        store(location).map_err(|error| {
            let text = format!("cannot use the location that the catalog assigned: {error:#}");
            jangbu_remote::Error::Config(text)
        })
    });
    let table = args.table.as_deref().unwrap_or(topic).to_owned();
    Ok(Some(Destination::Catalog { rest: Arc::new(rest.map_err(explain)?), table, open }))
}

/// The table at `destination`, which must exist, for a command that decodes no record.
pub(super) async fn existing(
    client: Client,
    destination: Destination,
    settings: Settings,
) -> anyhow::Result<Table> {
    ensure!(
        exists(&destination).await?,
        NotFound(format!(
            "there is no table at {}; create it with `jangbu table sync`",
            output::visible(&destination.describe())
        ))
    );
    Ok(Table::new(client, Err("this command uses no registry".to_owned()), destination, settings))
}

pub(super) async fn exists(destination: &Destination) -> anyhow::Result<bool> {
    let is_absent = destination.describe().strip_prefix("file://").is_some_and(|path| {
        // Any other failure is the store's to report.
        Path::new(path).try_exists().is_ok_and(|exists| !exists)
    });
    Ok(!is_absent && destination.load().await.map_err(explain)?.is_some())
}

/// Refuses a new table inside another one, or directly around one: dropping the outer table would delete both.
pub(super) async fn refuse_nesting(args: &DestinationArgs, store: &Store) -> anyhow::Result<()> {
    let url = store.url();
    let real = url.strip_prefix("file://").map(Path::new).and_then(|path| {
        let resolve = |it: &Path| Some(it.canonicalize().ok()?.join(path.strip_prefix(it).ok()?));
        path.ancestors().find_map(resolve)
    });
    let own = real.as_deref().and_then(Path::to_str).unwrap_or(&url).trim_end_matches('/');
    let outer = (own.rmatch_indices('/').map(|(at, _)| &own[..at]))
        .take_while(|location| !location.is_empty() && !location.ends_with('/'))
        .filter_map(|location| opener(args)(location).ok());
    let inner = store.clusters().await.unwrap_or_default();
    for other in outer.chain(inner.iter().take(INNER_MAX).map(|name| store.for_cluster(name))) {
        // The directory may not exist, or the credentials may cover only the table's prefix.
        let names = other.names_after("metadata", "metadata/").await.unwrap_or_default();
        ensure!(
            !names.iter().any(|name| name.ends_with(".metadata.json")),
            "cannot use --to: it overlaps the table at {}; give each table a directory of its own",
            output::visible(&other.url())
        );
    }
    Ok(())
}

/// Opens the store at a location.
fn opener(args: &DestinationArgs) -> impl Fn(&str) -> anyhow::Result<Store> + use<> {
    let flags = args.store.clone();
    move |location| {
        let store = Store::open(&flags.config(&url_of(location)?)?)?;
        Ok(store.context("the table's location is empty")?.with_umask())
    }
}

/// The store's URL for a location, which may be a local path.
fn url_of(location: &str) -> anyhow::Result<String> {
    // A mistyped URL such as s3:/bucket must not become a directory.
    if location.split_once(":/").is_some_and(|(scheme, _)| !scheme.contains('/')) {
        return Ok(location.to_owned());
    }
    let path = std::path::absolute(location)?;
    // Iceberg's locations are not percent-encoded, so readers would cut the path there.
    ensure!(!path.to_string_lossy().contains(['?', '#']), "a table's path cannot contain ? or #");
    let url = Url::from_file_path(path);
    Ok(url.ok().context("it is not a valid path")?.into())
}

fn auth(args: &DestinationArgs) -> anyhow::Result<RestAuth> {
    let read = |file: Option<&Path>, variable| match file {
        Some(file) => Some(Secret::File(file.to_owned())),
        None => secret::variable(variable).map(Secret::Text),
    };
    if let Some(service) = args.catalog_sigv4.clone() {
        let variables =
            || ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().find_map(secret::variable);
        let Some(region) = args.catalog_region.clone().or_else(variables) else {
            bail!(BadUsage("--catalog-sigv4 needs a region; use --catalog-region or AWS_REGION"));
        };
        return Ok(RestAuth::SigV4 { region, service });
    }
    if let Some(client_id) = args.catalog_client_id.clone() {
        let file = args.catalog_client_secret_file.as_deref();
        let Some(client_secret) = read(file, "JANGBU_CATALOG_CLIENT_SECRET") else {
            bail!(BadUsage(
                "no client secret; use --catalog-client-secret-file or JANGBU_CATALOG_CLIENT_SECRET"
            ));
        };
        let (token_url, scope) = (args.catalog_token_url.clone(), args.catalog_scope.clone());
        return Ok(RestAuth::OAuth2 { client_id, client_secret, token_url, scope });
    }
    let token = read(args.catalog_token_file.as_deref(), "JANGBU_CATALOG_TOKEN");
    Ok(token.map_or(RestAuth::None, RestAuth::Token))
}
