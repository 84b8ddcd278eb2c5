//! Rows of one worksheet of an xlsx, xls or ods workbook.
//!
//! The sheet is converted to CSV in a temporary file, which `csv_rows.rs` reads. So a workbook gives the same records
//! as the CSV of the same table, and a damaged one is refused before its first row. A line is a row of the sheet.
//!
//! Not here: the text of a cell (`workbook/cell.rs`), limits on archives (`workbook/archive.rs`).

mod archive;
mod cell;
mod spool;
#[cfg(test)]
mod tests;

use std::fs::File;
use std::io::{BufReader, Read, Seek};
use std::ops::ControlFlow;

use anyhow::{Context, bail, ensure};
use calamine::{Data, DataRef, Ods, Reader as _, SheetType, SheetVisible, Sheets, Xls, Xlsx};

use super::csv_rows;
use super::input::{Options, Reader};
use cell::Format;
use spool::Spool;

/// How a compound file begins: an xls workbook, or any workbook that is encrypted.
const COMPOUND_FILE: [u8; 4] = [0xd0, 0xcf, 0x11, 0xe0];

/// An xls workbook is held in memory.
const XLS_BYTES_MAX: u64 = 256 << 20;

type Book = Sheets<BufReader<File>>;

/// A cell's row and column, from 0.
type Position = (u32, u32);

/// Takes each cell that has text, in reading order.
type Visit<'a> = dyn FnMut(Position, &str) -> anyhow::Result<ControlFlow<()>> + 'a;

/// Opens the sheet that `--sheet` names, or the only one with data, and reads its header.
pub(super) fn open(file: File, options: &Options) -> anyhow::Result<Box<dyn Reader>> {
    let file_bytes = file.metadata()?.len();
    let spool = tempfile::tempfile().context("cannot create a temporary file")?;
    let csv = convert(file, file_bytes, Spool::new(spool), options)
        .map_err(|error| options.bad(0, error.to_string()))?;
    options.counter.add(file_bytes);
    csv_rows::open_sheet(BufReader::with_capacity(1 << 16, csv), options)
}

fn convert(
    file: File,
    file_bytes: u64,
    mut spool: Spool,
    options: &Options,
) -> anyhow::Result<File> {
    let mut book = open_book(file, file_bytes)?;
    let sheet = match &options.args.sheet {
        Some(wanted) => named_sheet(&book, wanted)?,
        None => only_sheet(&mut book)?,
    };
    read_cells(&mut book, &sheet, &mut |position, text| {
        spool.push(position, text).map(ControlFlow::Continue)
    })?;
    spool.finish()
}

fn open_book(mut file: File, file_bytes: u64) -> anyhow::Result<Book> {
    let mut magic = [0; 4];
    file.rewind()?;
    let is_compound = file.read_exact(&mut magic).is_ok() && magic == COMPOUND_FILE;
    file.rewind()?;
    let mut from = BufReader::new(file);
    if is_compound {
        ensure!(file_bytes <= XLS_BYTES_MAX, "the workbook exceeds {XLS_BYTES_MAX} bytes");
        return Xls::new(from).map(Sheets::Xls).map_err(unreadable);
    }
    let kind = archive::inspect(&mut from, file_bytes)?;
    from.rewind()?;
    match kind {
        archive::Kind::Xlsx => Xlsx::new(from).map(Sheets::Xlsx).map_err(unreadable),
        archive::Kind::Ods => Ods::new(from).map(Sheets::Ods).map_err(unreadable),
    }
}

fn unreadable(error: impl std::fmt::Display) -> anyhow::Error {
    anyhow::anyhow!(
        "cannot read the workbook, which may be damaged, password-protected or not a workbook: \
         {error}"
    )
}

/// The sheet with this name, or else at this position, from 1.
fn named_sheet(book: &Book, wanted: &str) -> anyhow::Result<String> {
    let names = book.sheet_names();
    let by_position = || names.get(wanted.parse::<usize>().ok()?.checked_sub(1)?);
    let found = names.iter().find(|name| *name == wanted).or_else(by_position);
    found.cloned().with_context(|| format!("there is no sheet {wanted:?}; --sheet takes {names:?}"))
}

/// The one visible sheet that has data.
fn only_sheet(book: &mut Book) -> anyhow::Result<String> {
    let (mut visible, mut hidden) = (Vec::new(), Vec::new());
    let sheets = book.sheets_metadata().to_vec();
    for sheet in sheets.into_iter().filter(|sheet| sheet.typ == SheetType::WorkSheet) {
        let mut has_data = false;
        // A sheet that cannot be read is a candidate too. Its error is reported if it is chosen.
        let read = read_cells(book, &sheet.name, &mut |_, _| {
            has_data = true;
            Ok(ControlFlow::Break(()))
        });
        if has_data || read.is_err() {
            let is_visible = sheet.visible == SheetVisible::Visible;
            if is_visible { &mut visible } else { &mut hidden }.push(sheet.name);
        }
    }
    match (visible.len(), hidden.len()) {
        (1, _) => Ok(visible.remove(0)),
        // A workbook that has lost its list of sheets looks the same as an empty one.
        (0, 0) => bail!("no sheet has data; the workbook is empty or damaged"),
        (0, _) => bail!("only hidden sheets have data: {hidden:?}; choose one with --sheet NAME"),
        _ => bail!("several sheets have data: {visible:?}; choose one with --sheet NAME"),
    }
}

fn read_cells(book: &mut Book, sheet: &str, visit: &mut Visit<'_>) -> anyhow::Result<()> {
    if let Sheets::Xlsx(book) = book {
        return stream_cells(book, sheet, visit);
    }
    let range = book.worksheet_range(sheet).map_err(unreadable)?;
    let (top, left) = range.start().unwrap_or_default();
    for (row, column, value) in range.used_cells() {
        let position = (u32::try_from(row)? + top, u32::try_from(column)? + left);
        let text = cell::text(value, Format::Unknown);
        if !text.is_empty() && visit(position, &text)?.is_break() {
            break;
        }
    }
    Ok(())
}

/// Reads an xlsx sheet without holding it in memory.
fn stream_cells(
    book: &mut Xlsx<BufReader<File>>,
    sheet: &str,
    visit: &mut Visit<'_>,
) -> anyhow::Result<()> {
    let mut cells = book.worksheet_cells_reader(sheet).map_err(unreadable)?;
    let formats: Vec<Format> = cells.styles().iter().map(Format::of).collect();
    let mut has_empty_cells = false;
    while let Some((cell, style)) = cells.next_cell_with_style_id().map_err(unreadable)? {
        let value = Data::from(cell.get_value().clone());
        has_empty_cells |= value == Data::Empty;
        let text = cell::text(&value, formats.get(style).copied().unwrap_or(Format::Unknown));
        if !text.is_empty() && visit(cell.get_position(), &text)?.is_break() {
            return Ok(());
        }
    }
    drop(cells);
    if has_empty_cells { check_formulas(book, sheet) } else { Ok(()) }
}

/// Libraries write formulas without results, which would otherwise be read as empty cells.
fn check_formulas(book: &mut Xlsx<BufReader<File>>, sheet: &str) -> anyhow::Result<()> {
    let mut cells = book.worksheet_cells_reader(sheet).map_err(unreadable)?;
    while let Some(cell) = cells.next_cell_with_formula_metadata().map_err(unreadable)? {
        ensure!(
            cell.formula.is_none() || cell.value != DataRef::Empty,
            "cell {} has a formula without a stored result; open the workbook in a spreadsheet \
             program and save it",
            cell::name(cell.pos)
        );
    }
    Ok(())
}
