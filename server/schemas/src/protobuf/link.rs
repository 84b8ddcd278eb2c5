//! Resolves a file's imports and names, from the given imports and the built-in files only.
//!
//! Public imports are expanded here and `prost-reflect` sees plain ones: its own expansion misses
//! the second link of a chain, and takes exponential time on a dense graph.

use std::collections::{BTreeSet, HashMap};

use prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor};

use super::relax::PROTO3_MARKER;
use super::shape::Totals;
use super::source::{self, Header, Source, Visibility};
use super::{builtin, options};
use crate::format::Import;
use crate::limits::REFERENCE_DEPTH_MAX;

/// The name of the schema's own file, as in Confluent's registry.
pub(super) const ROOT: &str = "default";
const FILE_TYPE: &str = "google.protobuf.FileDescriptorProto";
/// A chain of imports: registered schemas, then built-in files.
const IMPORT_DEPTH_MAX: usize = REFERENCE_DEPTH_MAX + 4;
/// The imports of all files, after public ones are expanded.
const EXPANDED_IMPORTS_MAX: usize = 200_000;
/// The descriptors that are linked again after failed attempts.
const REBUILT_BYTES_MAX: usize = 16 << 20;

/// The schema's own file.
pub(super) struct Linked {
    pub(super) file: FileDescriptor,
    /// The input of [`rebuild`].
    pub(super) files: Vec<Vec<u8>>,
    /// The result of [`options::set_aside`].
    pub(super) set_aside: Vec<u8>,
}

#[derive(Debug, Clone)]
pub(super) struct Linker<'a> {
    texts: HashMap<&'a str, &'a str>,
    pool: DescriptorPool,
    files: Vec<Vec<u8>>,
    /// For each linked file, the files that it imports publicly, directly or not.
    exports: HashMap<String, BTreeSet<String>>,
    /// The files whose imports are being linked.
    chain: Vec<String>,
    expanded_imports: usize,
    rebuilt_bytes: usize,
    totals: Totals,
    /// Whether the schema was given as a descriptor. Stored schemas are text, and must keep loading.
    is_descriptor: bool,
}

impl<'a> Linker<'a> {
    pub(super) fn new(imports: &[Import<'a>]) -> Self {
        Self {
            texts: imports.iter().map(|import| (import.name, import.text)).collect(),
            pool: DescriptorPool::new(),
            files: Vec::new(),
            exports: HashMap::new(),
            chain: vec![ROOT.to_owned()],
            expanded_imports: 0,
            rebuilt_bytes: 0,
            totals: Totals::default(),
            is_descriptor: false,
        }
    }

    pub(super) fn read(&mut self, text: &str) -> Result<Source, String> {
        let source = Source::read(text, &mut self.totals)?;
        self.is_descriptor = source.is_descriptor;
        Ok(source)
    }

    /// Links what `source` imports, directly or not.
    pub(super) fn add_imports(&mut self, source: &Source) -> Result<(), String> {
        for (path, _) in &source.header.imports {
            if self.exports.contains_key(path) {
                continue;
            }
            if self.chain.contains(path) {
                return Err(format!("'{path}' imports itself, directly or not"));
            }
            if self.chain.len() > IMPORT_DEPTH_MAX {
                return Err(format!("a chain of imports is longer than {REFERENCE_DEPTH_MAX}"));
            }
            let in_import = |reason| format!("in the import '{path}': {reason}");
            let imported = match self.texts.get(&**path) {
                Some(text) => Source::read(text, &mut self.totals),
                None => builtin::read(path, &mut self.totals).ok_or_else(|| {
                    format!("the import '{path}' is not built in and no reference has that name")
                })?,
            }
            .map_err(in_import)?;
            self.chain.push(path.clone());
            self.add_imports(&imported)?;
            self.chain.pop();
            self.add(path, &imported).map_err(in_import)?;
        }
        Ok(())
    }

    /// Links the schema's own file, after its imports.
    pub(super) fn finish(mut self, source: &Source) -> Result<Linked, String> {
        let set_aside = self.add(ROOT, source)?;
        let file = self.pool.get_file_by_name(ROOT).ok_or("the file was not linked")?;
        if self.is_descriptor || has_group_as_map(&self.pool) {
            check_options(&file)?;
        }
        Ok(Linked { file, files: self.files, set_aside })
    }

    /// Returns the options that were set aside.
    fn add(&mut self, name: &str, source: &Source) -> Result<Vec<u8>, String> {
        let (mut visible, mut exports) = (BTreeSet::new(), BTreeSet::new());
        for (path, visibility) in &source.header.imports {
            for each in self.exports.get(path).into_iter().flatten().chain([path]) {
                self.expanded_imports += 1;
                visible.insert(each.clone());
                if *visibility == Visibility::Public {
                    exports.insert(each.clone());
                }
            }
            if self.expanded_imports > EXPANDED_IMPORTS_MAX {
                return Err(format!("the files have more than {EXPANDED_IMPORTS_MAX} imports"));
            }
        }
        let marker = source.needs_marker.then(|| PROTO3_MARKER.to_owned());
        if let Some(marker) = &marker {
            self.add_to_pool(&[], marker, &Header { is_proto3: true, imports: Vec::new() })?;
        }
        let imports = marker.into_iter().chain(visible).map(|path| (path, Visibility::Plain));
        let is_proto3 = source.header.is_proto3 && !source.needs_marker;
        self.exports.insert(name.to_owned(), exports);
        self.add_leniently(source, name, &Header { is_proto3, imports: imports.collect() })
    }

    /// `prost-reflect` undoes a failed attempt, but cuts the extensions of each message at the number of messages.
    fn repair_pool(&mut self) -> Result<(), String> {
        let linked = self.pool.all_extensions().len();
        if self.totals.extensions == linked && linked <= self.pool.all_messages().len() {
            return Ok(());
        }
        self.rebuilt_bytes += self.files.iter().map(Vec::len).sum::<usize>();
        if self.rebuilt_bytes > REBUILT_BYTES_MAX {
            return Err("too many imported files have undefined options".to_owned());
        }
        self.pool = rebuild(&self.files).ok_or("the imports cannot be linked again")?;
        Ok(())
    }

    fn add_leniently(
        &mut self,
        source: &Source,
        name: &str,
        header: &Header,
    ) -> Result<Vec<u8>, String> {
        let may_import =
            name == ROOT && header.imports.iter().all(|(path, _)| path != "confluent/meta.proto");
        let (mut result, mut set_aside) =
            (self.add_to_pool(&source.bytes, name, header), Vec::new());
        for keep in options::ATTEMPTS {
            let Err(reason) = &result else { break };
            if source.is_descriptor || (may_import && options::lacks_confluent_import(reason)) {
                break;
            }
            let mut file = FileDescriptorProto::decode(&source.bytes[..])
                .map_err(|error| error.to_string())?;
            let removed = options::set_aside(&mut file, keep);
            if removed != set_aside {
                self.repair_pool()?;
                (result, set_aside) =
                    (self.add_to_pool(&file.encode_to_vec(), name, header), removed);
            }
        }
        result.map(|()| set_aside)
    }

    /// The pool ignores a file whose name it already has.
    fn add_to_pool(&mut self, file: &[u8], name: &str, header: &Header) -> Result<(), String> {
        let bytes = source::with_header(file, name, header)?;
        self.pool.decode_file_descriptor_proto(&bytes[..]).map_err(|error| error.to_string())?;
        self.files.push(bytes);
        Ok(())
    }
}

/// Whether a repeated group is a map entry. Other text is spared [`check_options`], which refuses some that is valid.
fn has_group_as_map(pool: &DescriptorPool) -> bool {
    pool.all_extensions().any(|field| field.is_group() && field.is_map())
        || pool.all_messages().any(|it| it.fields().any(|field| field.is_group() && field.is_map()))
}

/// `prost-reflect` encodes some custom options wrongly, such as a group that is a map entry, and panics when it reads them.
fn check_options(file: &FileDescriptor) -> Result<(), String> {
    // Without that type, nothing can define a custom option.
    let Some(kind) = file.parent_pool().get_message_by_name(FILE_TYPE) else { return Ok(()) };
    match DynamicMessage::decode(kind, &file.encode_to_vec()[..]).map_err(|it| it.to_string()) {
        // Text may be nested deeper than `prost` reads.
        Err(reason) if !reason.contains("recursion limit") => {
            Err(format!("an option is malformed: {reason}"))
        }
        _ => Ok(()),
    }
}

/// The pool of files that were linked before.
pub(super) fn rebuild(files: &[Vec<u8>]) -> Option<DescriptorPool> {
    let mut pool = DescriptorPool::new();
    for file in files {
        pool.decode_file_descriptor_proto(&file[..]).ok()?;
    }
    Some(pool)
}
