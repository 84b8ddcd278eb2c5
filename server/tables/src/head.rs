//! A table as a writer has loaded it: its files, columns and position.
//!
//! Invariants:
//! - A file's name holds the sequence number that the table had when it was named, and only a commit on top of that
//!   sequence number adds it. So once the table is further, an unreferenced file stays so, however long a writer was paused.
//! - After an error a head is discarded. Nothing is rebased onto another writer's commit.

mod commit;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use arrow_array::{Int64Array, RecordBatch, StringArray};
use arrow_schema::Schema;
pub(crate) use commit::Change;
use futures_util::{StreamExt, TryStreamExt, stream};
use jangbu_columns::Field;
use jangbu_remote::Store;

use crate::catalog::{Version, name_in};
use crate::deletes::{self, Deleted, Deletes};
use crate::format::data::Output;
use crate::format::manifest::{self, Entry, File, Listed, Manifest};
use crate::format::metadata::{Metadata, Snapshot};
use crate::format::scan::Scan;
use crate::format::schema;
use crate::layout::{LAYOUT, Layout, MODE, TOPIC};
use crate::position::{POSITION, Position};
use crate::settings::{long, now_ms};
use crate::{Destination, Error, Mode, Result, Settings};

/// Metadata files that are read at once.
pub(crate) const READS_MAX: usize = 8;

pub(crate) struct Head {
    pub(crate) destination: Destination,
    pub(crate) version: Version,
    pub(crate) store: Store,
    pub(crate) mode: Mode,
    pub(crate) layout: Layout,
    /// `None` before the first commit.
    pub(crate) position: Option<Position>,
    pub(crate) deletes: Deletes,
    manifests: Vec<Manifest>,
    file_bytes: usize,
}

impl Head {
    pub(crate) async fn load(
        destination: &Destination,
        settings: &Settings,
    ) -> Result<Option<Self>> {
        let Some(version) = destination.version().await? else { return Ok(None) };
        let metadata = &version.metadata;
        let mode = checked_mode(metadata, settings)?;
        let property = |name| metadata.properties.get(name);
        let layout = property(LAYOUT).map(|text| serde_json::from_str(text)).transpose();
        let mut layout: Layout =
            layout.map_err(|error| Error::unreadable(LAYOUT, error))?.unwrap_or_default();
        layout.last_id = layout.last_id.max(metadata.last_column_id);
        check_columns(metadata, &layout)?;
        let mut head = Self {
            destination: destination.clone(),
            store: destination.store(metadata)?,
            mode,
            layout,
            position: property(POSITION).map(|text| Position::parse(text)).transpose()?,
            deletes: Deletes::new(),
            manifests: Vec::new(),
            file_bytes: settings.file_bytes(),
            version,
        };
        head.manifests = head.load_manifests().await?;
        head.deletes = head.load_deletes().await?;
        Ok(Some(head))
    }

    async fn load_manifests(&self) -> Result<Vec<Manifest>> {
        let Some(current) = self.metadata().current() else { return Ok(Vec::new()) };
        let listed = self.read_list(current).await?;
        if listed.iter().any(|manifest| manifest.spec != 0) {
            let text = "another program has added files with another partition spec to the table";
            return Err(Error::Invalid(text.into()));
        }
        let loads: Vec<_> = listed.into_iter().map(|listed| self.load_manifest(listed)).collect();
        stream::iter(loads).buffered(READS_MAX).try_collect().await
    }

    pub(crate) async fn load_manifest(&self, listed: Listed) -> Result<Manifest> {
        let entries = self.read_manifest(&listed).await?;
        Ok(Manifest::new(listed, &entries, self.mode == Mode::Append))
    }

    async fn load_deletes(&self) -> Result<Deletes> {
        let since_ms = self.position.as_ref().and_then(|it| it.deleted_ms).unwrap_or_else(now_ms);
        let data: HashMap<&str, &File> = self.data().map(|file| (&*file.path, file)).collect();
        let sources: Vec<_> = self.files().filter(|file| file.is_deletes).collect();
        let mut all = Deletes::new();
        for source in sources {
            let mut scan = self.scan(source, &deletes::fields()).await?;
            while let Some(batch) = scan.next().await? {
                let (paths, rows) = (batch.column(0).as_string::<i32>(), batch.column(1));
                for (path, &row) in paths.iter().zip(rows.as_primitive::<Int64Type>().values()) {
                    // The file may have been merged since.
                    if let Some(file) = path.and_then(|path| data.get(path))
                        && file.sequence <= source.sequence
                        && row < file.rows
                        && let Ok(row) = usize::try_from(row)
                    {
                        let deleted = all.entry(Arc::clone(&file.path));
                        deleted.or_insert_with(|| Deleted::since(since_ms)).insert(row);
                    }
                }
            }
        }
        Ok(all)
    }

    pub(crate) fn metadata(&self) -> &Metadata {
        &self.version.metadata
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &File> {
        self.manifests.iter().flat_map(|manifest| &manifest.files)
    }

    pub(crate) fn data(&self) -> impl Iterator<Item = &File> {
        self.files().filter(|file| !file.is_deletes)
    }

    pub(crate) fn live_rows(&self, file: &File) -> i64 {
        file.rows - self.deletes.get(&file.path).map_or(0, |deleted| deleted.count)
    }

    pub(crate) fn rows(&self) -> i64 {
        self.data().map(|file| self.live_rows(file)).sum()
    }

    /// The name in the store of a file of the table.
    pub(crate) fn name<'a>(&self, url: &'a str) -> Result<&'a str> {
        let outside = || Error::unreadable(url, "it is outside the table's location");
        name_in(&self.metadata().location, url).ok_or_else(outside)
    }

    /// The URL of a new file for the next commit.
    pub(crate) fn new_path(&self, dir: &str, extension: &str) -> String {
        let Metadata { location, last_sequence_number, .. } = self.metadata();
        let (location, random) = (location.trim_end_matches('/'), uuid::Uuid::new_v4().simple());
        format!("{location}/{dir}/{}{last_sequence_number}-{random}.{extension}", self.prefix())
    }

    /// Whether `name` is from [`Self::new_path`], and no later commit can add it.
    pub(crate) fn is_outdated(&self, name: &str) -> bool {
        let rest = name.rsplit('/').next().and_then(|name| name.strip_prefix(&self.prefix()));
        let sequence = rest.and_then(|rest| rest.split_once('-')?.0.parse::<i64>().ok());
        sequence.is_some_and(|sequence| sequence < self.metadata().last_sequence_number)
    }

    /// It sorts before the metadata documents, so that listing those is cheap.
    fn prefix(&self) -> String {
        format!("jangbu-{:08x}-", crc32c::crc32c(self.metadata().table_uuid.as_bytes()))
    }

    pub(crate) async fn read_list(&self, snapshot: &Snapshot) -> Result<Vec<Listed>> {
        let path = &snapshot.manifest_list;
        manifest::read_list(&self.store.get(self.name(path)?).await?, path)
    }

    async fn read_manifest(&self, listed: &Listed) -> Result<Vec<Entry>> {
        manifest::read(&self.store.get(self.name(&listed.path)?).await?, listed)
    }

    /// All rows of a file, deleted ones too.
    pub(crate) async fn scan(&self, file: &File, fields: &[Field]) -> Result<Scan> {
        Scan::open(&self.store, self.name(&file.path)?, file.bytes.unsigned_abs(), fields).await
    }

    pub(crate) fn output(
        &self,
        path: Arc<str>,
        day: Option<i32>,
        fields: &[Field],
    ) -> Result<Output> {
        Output::new(path, day, crate::layout::arrow(fields), false, self.file_bytes)
    }

    pub(crate) async fn upload(&self, output: Output) -> Result<Entry> {
        let (entry, bytes) = output.finish()?;
        self.store.create(self.name(&entry.file.path)?, bytes).await?;
        Ok(entry)
    }

    /// Uploads a file of position deletes for data files of one day.
    pub(crate) async fn upload_deletes(
        &self,
        deletes: &Deletes,
        day: Option<i32>,
    ) -> Result<Entry> {
        let columns = deletes::fields().map(|field| field.to_arrow().with_nullable(false));
        let schema = Arc::new(Schema::new(columns.to_vec()));
        let path = self.new_path("data", "deletes.parquet").into();
        let mut output = Output::new(path, day, Arc::clone(&schema), true, self.file_bytes)?;
        for (path, deleted) in deletes {
            for rows in deleted.rows().map(long).collect::<Vec<_>>().chunks(4096) {
                let paths = StringArray::from_iter_values(std::iter::repeat_n(path, rows.len()));
                let rows = Int64Array::from(rows.to_vec());
                let batch = RecordBatch::try_new(
                    Arc::clone(&schema),
                    vec![Arc::new(paths), Arc::new(rows)],
                );
                output.write(&batch.map_err(Error::unwritable)?)?;
            }
        }
        self.upload(output).await
    }
}

fn checked_mode(metadata: &Metadata, settings: &Settings) -> Result<Mode> {
    let invalid = |problem: String| {
        Error::Invalid(format!(
            "the table at {} {problem}; use another location, or delete that table",
            metadata.location
        ))
    };
    let (Some(mode), Some(topic)) = (metadata.properties.get(MODE), metadata.properties.get(TOPIC))
    else {
        return Err(invalid("was created by another program".into()));
    };
    let mode: Mode = mode.parse().map_err(Error::Invalid)?;
    match settings.mode {
        _ if *topic != settings.topic => Err(invalid(format!("holds the topic {topic:?}"))),
        Some(wanted) if wanted != mode => Err(Error::Invalid(format!(
            "the table at {} has the mode {mode}, not {wanted}; to rebuild it, stop its writer or set jangbu.table=none, delete the table, and start again",
            metadata.location
        ))),
        _ => Ok(mode),
    }
}

/// A merge would drop the values of a column that is not in the layout.
fn check_columns(metadata: &Metadata, layout: &Layout) -> Result<()> {
    let (mut found, mut known) = (BTreeSet::new(), BTreeSet::new());
    schema::collect_ids(metadata.schema(), &mut found);
    schema::collect_ids(&schema::schema(0, &layout.fields()), &mut known);
    match found.difference(&known).next() {
        None => Ok(()),
        Some(id) => Err(Error::Invalid(format!(
            "another program has added the column with field id {id} to the table; drop it, and use a view instead"
        ))),
    }
}
