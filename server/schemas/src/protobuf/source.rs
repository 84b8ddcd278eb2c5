//! One file, read from .proto text or from a Base64 descriptor, before its names are resolved.
//!
//! Descriptors are edited as bytes, because `prost-types` drops custom options.

use std::collections::HashSet;

use base64::Engine;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;

use super::shape::{self, Totals};
use super::{options, relax, scan, wire};
use crate::limits::PAYLOAD_DEPTH_MAX;

/// The fields of `FileDescriptorProto` that [`with_header`] replaces: `name`, `dependency`,
/// `source_code_info`, `public_dependency`, `weak_dependency` and `syntax`.
const HEADER_FIELDS: [u32; 6] = [1, 3, 9, 10, 11, 12];

/// A file within the limits of [`shape`].
#[derive(Debug)]
pub(super) struct Source {
    pub(super) header: Header,
    /// The encoded `FileDescriptorProto`.
    pub(super) bytes: Vec<u8>,
    pub(super) is_descriptor: bool,
    /// See [`relax::needs_marker`].
    pub(super) needs_marker: bool,
}

/// A file's syntax and imports.
#[derive(Debug)]
pub(super) struct Header {
    pub(super) is_proto3: bool,
    pub(super) imports: Vec<(String, Visibility)>,
}

/// The modifier of an `import` statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Visibility {
    Plain,
    Public,
    Weak,
}

impl Source {
    pub(super) fn read(text: &str, totals: &mut Totals) -> Result<Self, String> {
        let trimmed = text.trim();
        if trimmed.is_empty() {
            return Err("the schema is empty".to_owned());
        }
        // Every statement of a .proto file has a character outside this alphabet.
        if trimmed.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=\r\n".contains(&byte)) {
            let bytes = BASE64_STANDARD_NO_PAD
                .decode(trimmed.replace(['\r', '\n'], "").trim_end_matches('='))
                .map_err(neither)?;
            return Self::from_descriptor(bytes, totals);
        }
        let clean = scan::clean(text)?;
        if clean.trim_start().starts_with("edition") {
            return Err(shape::EDITIONS.to_owned());
        }
        // The error's `Debug` form is `FILE:LINE:COLUMN: MESSAGE`.
        let parsed = protox::file::File::from_source("", &clean).map_err(|error| {
            // protox gives a bad import path the message of a bad group name.
            let located = format!("{error:?}")
                .replace("invalid group name", "invalid import path or group name");
            match located.strip_prefix(':') {
                _ if located.ends_with("limit for nested messages") => shape::too_deep(),
                Some(rest) if rest.starts_with(char::is_numeric) => format!("line {rest}"),
                _ => error.to_string(),
            }
        })?;
        let mut file = FileDescriptorProto::from(parsed);
        file.source_code_info = None;
        totals.check(&mut file)?;
        options::set_aside(&mut file, |option| option.identifier_value() != options::NO_ITEM);
        relax::restore_reserved(&mut file.message_type, &mut file.enum_type);
        Self::new(&file, file.encode_to_vec(), false)
    }

    /// `prost` refuses a descriptor that is nested deeper than 100 levels.
    pub(super) fn from_descriptor(bytes: Vec<u8>, totals: &mut Totals) -> Result<Self, String> {
        let mut file = FileDescriptorProto::decode(&bytes[..]).map_err(|error| {
            let reason = error.to_string();
            if reason.contains("recursion limit") { shape::too_deep() } else { neither(reason) }
        })?;
        if file == FileDescriptorProto::default() {
            return Err(neither("it declares nothing"));
        }
        totals.check(&mut file)?;
        Self::new(&file, bytes, true)
    }

    fn new(
        file: &FileDescriptorProto,
        bytes: Vec<u8>,
        is_descriptor: bool,
    ) -> Result<Self, String> {
        let needs_marker = relax::needs_marker(file);
        Ok(Self { header: Header::of(file)?, bytes, is_descriptor, needs_marker })
    }
}

fn neither(reason: impl std::fmt::Display) -> String {
    format!("the schema is neither .proto text nor a Base64 FileDescriptorProto: {reason}")
}

impl Header {
    fn of(file: &FileDescriptorProto) -> Result<Self, String> {
        let mut seen = HashSet::new();
        if let Some(path) = file.dependency.iter().find(|path| !seen.insert(*path)) {
            return Err(format!("'{path}' is imported twice"));
        }
        let mut imports: Vec<_> =
            file.dependency.iter().map(|path| (path.clone(), Visibility::Plain)).collect();
        let weak = file.weak_dependency.iter().map(|index| (index, Visibility::Weak));
        let public = file.public_dependency.iter().map(|index| (index, Visibility::Public));
        for (&index, visibility) in weak.chain(public) {
            let import = usize::try_from(index).ok().and_then(|index| imports.get_mut(index));
            import.ok_or("a public or weak import has an invalid index")?.1 = visibility;
        }
        Ok(Self { is_proto3: file.syntax() == "proto3", imports })
    }

    fn indexes(&self, wanted: Visibility) -> Vec<i32> {
        let imports = (0..).zip(&self.imports);
        imports.filter(|(_, import)| import.1 == wanted).map(|(index, _)| index).collect()
    }
}

/// An encoded descriptor with another name and header, and without source information.
pub(super) fn with_header(file: &[u8], name: &str, header: &Header) -> Result<Vec<u8>, String> {
    let mut out = FileDescriptorProto {
        name: Some(name.to_owned()),
        dependency: header.imports.iter().map(|(path, _)| path.clone()).collect(),
        public_dependency: header.indexes(Visibility::Public),
        weak_dependency: header.indexes(Visibility::Weak),
        syntax: header.is_proto3.then(|| "proto3".to_owned()),
        ..FileDescriptorProto::default()
    }
    .encode_to_vec();
    let mut rest = file;
    while !rest.is_empty() {
        let start = rest;
        let key = wire::key(&mut rest).map_err(neither)?;
        wire::skip(&mut rest, key, PAYLOAD_DEPTH_MAX).map_err(neither)?;
        if !HEADER_FIELDS.contains(&key.0) {
            out.extend_from_slice(&start[..start.len() - rest.len()]);
        }
    }
    out.shrink_to_fit();
    Ok(out)
}
