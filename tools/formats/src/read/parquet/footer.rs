//! Holds a file's footer to limits before the `parquet` crate parses it, recursively and into many times its size.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use super::shape::DEPTH_MAX;
use super::thrift;

const BYTES_MAX: u32 = 64 << 20;
/// The columns and groups of the schema.
const FIELDS_MAX: usize = 100_000;
/// Row groups, their column chunks, and key-value pairs.
const ENTRIES_MAX: usize = 1_000_000;

/// Leaves a file without a footer for the crate to refuse.
pub(super) fn check(file: &File) -> io::Result<()> {
    let Some(end) = file.metadata()?.len().checked_sub(8) else { return Ok(()) };
    let mut tail = [0; 8];
    file.read_exact_at(&mut tail, end)?;
    let [length @ .., b'P', b'A', b'R', b'1' | b'E'] = tail else { return Ok(()) };
    let bytes = u32::from_le_bytes(length);
    let Some(start) = end.checked_sub(bytes.into()) else { return Ok(()) };
    if bytes > BYTES_MAX {
        return Err(beyond(&format!("{} MiB; split the file", BYTES_MAX >> 20)));
    }
    let mut footer = vec![0; bytes as usize];
    file.read_exact_at(&mut footer, start)?;
    check_content(&footer)
}

fn check_content(footer: &[u8]) -> io::Result<()> {
    let (mut fields, mut entries, mut children) = (0, 0, 0);
    // The children that each open group of the schema still lacks.
    let mut open: Vec<i64> = Vec::new();
    thrift::scan(footer, &mut |path, value| {
        // Field 2 is the schema in depth-first order, with `num_children` in 5. Field 4 is the row groups.
        match (path, value) {
            ([2, 5], Some(..0)) => return Err(thrift::malformed()),
            ([2, 5], Some(count)) => children = count,
            ([2], None) => {
                fields += 1;
                if let Some(lacking) = open.last_mut() {
                    *lacking -= 1;
                }
                open.push(std::mem::take(&mut children));
                while open.pop_if(|lacking| *lacking == 0).is_some() {}
            }
            ([4 | 5] | [4, 1], None) => entries += 1,
            ([], None) if !open.is_empty() => return Err(thrift::malformed()),
            _ => {}
        }
        Err(beyond(&if open.len() > DEPTH_MAX {
            format!("{DEPTH_MAX} levels of nested fields")
        } else if fields > FIELDS_MAX {
            format!("{FIELDS_MAX} fields")
        } else if entries > ENTRIES_MAX {
            format!("{ENTRIES_MAX} row groups and column chunks; split the file")
        } else {
            return Ok(());
        }))
    })
}

fn beyond(limit: &str) -> io::Error {
    io::Error::new(
        io::ErrorKind::FileTooLarge,
        format!("the Parquet footer exceeds the limit of {limit}"),
    )
}
